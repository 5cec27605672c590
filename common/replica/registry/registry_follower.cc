#include "common/replica/registry/registry_follower.h"

#include <algorithm>
#include <utility>

namespace coppice::replica {
namespace {

constexpr Micros kLateAfter = 2 * kSecond;

}  // namespace

void RegistryFollower::Heard(Time now, std::uint64_t connection, const NodeState& state) {
  said_[connection] = {state.registry_version, state.proxies, state.idle};
  newest_ = std::max(newest_, state.registry_version);
  const bool subscribed = connection == source_ && answered_ && !wants_whole_ && !in_parts_;
  if (subscribed && wants_partial_ && registry_.partial() && state.registry_sent > version()) {
    unchanged_through_ = state.registry_sent;
    waiting_since_ = kNever;
  }
  if (Behind()) waiting_since_ = std::min(waiting_since_, now);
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
    answered_ = true;
    waiting_since_ = Behind() ? now : kNever;
    return true;
  }
  const bool continues = std::exchange(catching_up_, false) && in_parts_;
  if (!continues || !parts_.Update(payload)) {
    if (!std::exchange(in_parts_, true) || continues) parts_.Clear();
    if (!parts_.Update(payload)) {
      Refuse(now);
      return false;
    }
  }
  waiting_since_ = now;
  if (more) return false;
  const bool taken = TakeParts();
  if (!Behind() && !in_parts_ && !wants_whole_) waiting_since_ = kNever;
  return taken;
}

bool RegistryFollower::TakeParts() {
  // It was asked for before somebody came to rely on a complete copy.
  if (parts_.partial() && !wants_partial_) {
    in_parts_ = false;
    return false;
  }
  // A source may send older contents first, and then the changes since.
  catching_up_ = parts_.partial() != registry_.partial() && parts_.version() < version();
  if (catching_up_) return false;
  registry_ = std::move(parts_);
  unchanged_through_ = 0;
  answered_ = true;
  in_parts_ = wants_whole_ = false;
  return true;
}

// Changes that were on their way before the whole contents are refused too: it is asked for once.
void RegistryFollower::Refuse(Time now) {
  in_parts_ = false;
  if (std::exchange(wants_whole_, true)) return;
  ask_ = true;
  waiting_since_ = now;
}

// A partial copy advances with the source's status, which is rarer on an idle connection.
bool RegistryFollower::IsLate(Time now) const {
  const bool rare = wants_partial_ && source_ != 0 && said_.at(source_).idle;
  return waiting_since_ != kNever &&
         now - waiting_since_ >= kLateAfter + (rare ? kIdleStatusDelay : 0);
}

void RegistryFollower::Poll(Time now, std::vector<Ask>& out) {
  const bool late = IsLate(now);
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
  source_has_many_ = said_.at(source_).proxies > proxies_max_;
  const bool partial = source_has_many_ && now >= complete_until_;
  if (std::exchange(wants_partial_, partial) != partial) {
    ask_ = true;
    if (Behind()) waiting_since_ = now;
  }
  if (!std::exchange(ask_, false)) return;
  answered_ = false;
  const bool whole = wants_whole_ || registry_.partial() != partial;
  if (!whole) registry_.SkipTo(unchanged_through_);
  out.push_back({source_, {whole ? 0 : registry_.version(), false, partial, partial ? name_ : ""}});
}

// One of those that have the newest version, else any; with `another`, not the present one if there
// is a choice. Drawn, so that a cluster's proxies spread.
std::uint64_t RegistryFollower::ChooseSource(bool another) {
  std::vector<std::uint64_t> newest;
  std::vector<std::uint64_t> others;
  for (const auto& [connection, said] : said_) {
    if (another && connection == source_) continue;
    (said.version >= newest_ ? newest : others).push_back(connection);
  }
  const std::vector<std::uint64_t>& from = newest.empty() ? others : newest;
  return from.empty() ? source_ : from[rng_.Below(from.size())];
}

}  // namespace coppice::replica
