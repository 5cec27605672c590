#include "client/key_ledger.h"

#include <algorithm>
#include <charconv>

namespace coppice::client {
namespace {

constexpr Micros kSweepPauseFirst = 100 * kMillisecond;
constexpr Micros kSweepRetryPauseMax = kSecond;
constexpr Micros kSweepPauseMax = 60 * kSecond;

// Returns N for `usual`-N, 0 for `usual`, and nothing for any other key.
std::optional<std::uint64_t> SuffixOf(const std::string& key, const std::string& usual) {
  if (key == usual) return 0;
  if (!key.starts_with(usual + "-")) return std::nullopt;
  std::uint64_t suffix = 0;
  const char* const end = key.data() + key.size();
  const auto parsed = std::from_chars(key.data() + usual.size() + 1, end, suffix);
  if (parsed.ec != std::errc() || parsed.ptr != end) return std::nullopt;
  return suffix;
}

}  // namespace

bool KeyLedger::MustInherit(const std::string& usual) const {
  return resumed_ && !inherited_.contains(usual);
}

std::optional<std::string> KeyLedger::Inherit(Time now, const std::string& usual,
                                              const std::vector<std::string>& keys) {
  if (!MustInherit(usual)) return std::nullopt;
  inherited_.insert(usual);
  std::optional<std::string> adopted;
  for (const std::string& key : keys) {
    const std::optional<std::uint64_t> suffix = SuffixOf(key, usual);
    if (!suffix) continue;
    last_suffix_ = std::max(last_suffix_, *suffix);
    // A suffix can mean that a late request of the earlier session may still delete `usual`.
    if (*suffix != 0) reuse_keys_ = false;
    if (adopted) {
      Release(now, key, {.may_exist = true});
    } else {
      adopted = *claimed_.insert(key).first;
    }
  }
  return adopted;
}

std::string KeyLedger::Claim(const std::string& usual) {
  const bool safe = reuse_keys_ && !claimed_.contains(usual);
  return *claimed_.insert(safe ? usual : usual + "-" + std::to_string(++last_suffix_)).first;
}

std::optional<KeptKey> KeyLedger::TakeKept(const std::string& usual) {
  auto kept = kept_.extract(usual);
  if (kept.empty()) return std::nullopt;
  return std::move(kept.mapped());
}

void KeyLedger::Release(Time now, const std::string& key, const KeyFate& fate) {
  claimed_.erase(key);
  if (fate.may_exist || fate.late_create || fate.late_delete) reuse_keys_ = false;
  if (!fate.may_exist && !fate.late_create) return;
  suspects_.push_back({.key = key, .late_create = fate.late_create, .due = now});
}

std::optional<std::string> KeyLedger::Due(Time now) const {
  const auto first = std::min_element(suspects_.begin(), suspects_.end(),
                                      [](const auto& a, const auto& b) { return a.due < b.due; });
  if (first == suspects_.end() || first->due > now) return std::nullopt;
  return first->key;
}

void KeyLedger::Swept(Time now, const std::string& key, bool absent) {
  const auto suspect = std::find_if(suspects_.begin(), suspects_.end(),
                                    [&](const Suspect& one) { return one.key == key; });
  if (suspect == suspects_.end()) return;
  suspect->absent = absent;
  suspect->pause = std::clamp(2 * suspect->pause, kSweepPauseFirst,
                              absent ? kSweepPauseMax : kSweepRetryPauseMax);
  suspect->due = now + suspect->pause;
  if (absent && !suspect->late_create) suspects_.erase(suspect);
  if (suspects_.size() <= kSuspectsMax) return;
  const auto oldest = std::find_if(suspects_.begin(), suspects_.end(),
                                   [](const Suspect& one) { return one.absent; });
  if (oldest != suspects_.end()) suspects_.erase(oldest);
}

Time KeyLedger::NextDeadline() const {
  Time first = kNever;
  for (const Suspect& suspect : suspects_) first = std::min(first, suspect.due);
  return first;
}

}  // namespace coppice::client
