#include "common/replica/registry/registry_follower.h"

#include <algorithm>
#include <utility>

namespace coppice::replica {
namespace {

constexpr Micros kLateAfter = 2 * kSecond;

}  // namespace

void RegistryFollower::Heard(Time now, std::uint64_t connection, std::uint64_t version) {
  said_[connection] = version;
  newest_ = std::max(newest_, version);
  if (newest_ > registry_.version()) waiting_since_ = std::min(waiting_since_, now);
}

void RegistryFollower::Lost(std::uint64_t connection) {
  said_.erase(connection);
  if (connection != source_) return;
  source_ = 0;
  in_parts_ = false;
}

bool RegistryFollower::OnFrame(Time now, std::uint64_t connection, std::string_view payload,
                               bool more) {
  if (connection != source_) return false;  // it was followed before
  if (!more && !in_parts_ && !wants_whole_ && registry_.Update(payload)) {
    waiting_since_ = registry_.version() < newest_ ? now : kNever;
    return true;
  }
  if (!std::exchange(in_parts_, true)) parts_.Clear();
  if (!parts_.Update(payload)) {
    Refuse(now);
    return false;
  }
  waiting_since_ = now;
  if (more) return false;
  registry_ = std::move(parts_);
  in_parts_ = wants_whole_ = false;
  if (registry_.version() >= newest_) waiting_since_ = kNever;
  return true;
}

// Changes that were on their way before the whole contents are refused too: it is asked for once.
void RegistryFollower::Refuse(Time now) {
  in_parts_ = false;
  if (std::exchange(wants_whole_, true)) return;
  ask_ = true;
  waiting_since_ = now;
}

void RegistryFollower::Poll(Time now, std::vector<Ask>& out) {
  const bool late = waiting_since_ != kNever && now - waiting_since_ >= kLateAfter;
  const bool draws = std::exchange(redraw_, false) || source_ == 0 || late;
  const std::uint64_t next = draws ? ChooseSource(/*another=*/late) : source_;
  if (next == 0) return;
  if (next != source_ || late) {
    if (source_ != 0 && source_ != next) out.push_back({source_, {0, true}});
    source_ = next;
    in_parts_ = false;
    ask_ = true;
    if (waiting_since_ != kNever) waiting_since_ = now;
  }
  if (!std::exchange(ask_, false)) return;
  out.push_back({source_, {wants_whole_ ? 0 : registry_.version(), false}});
}

// One of those that have the newest version, else any; with `another`, not the present one if there
// is a choice. Drawn, so that a cluster's proxies spread.
std::uint64_t RegistryFollower::ChooseSource(bool another) {
  std::vector<std::uint64_t> newest;
  std::vector<std::uint64_t> others;
  for (const auto& [connection, version] : said_) {
    if (another && connection == source_) continue;
    (version >= newest_ ? newest : others).push_back(connection);
  }
  const std::vector<std::uint64_t>& from = newest.empty() ? others : newest;
  return from.empty() ? source_ : from[rng_.Below(from.size())];
}

}  // namespace coppice::replica
