#include "common/replica/tail/zone_plan.h"

#include <algorithm>
#include <cstdint>
#include <utility>

namespace coppice::replica {
namespace {

constexpr int kVoterFirstTier = 0;
constexpr int kFirstRelayTier = 1;
constexpr int kVoterLastTier = kFirstRelayTier + static_cast<int>(kZoneRelays);
constexpr int kLeaderTier = kVoterLastTier + 1;
static_assert(kLeaderTier < ZonePreference::kNone);

constexpr Micros kNotReadySuspension = 1 * kSecond;
constexpr Micros kFailureSuspension = 5 * kSecond;
constexpr Micros kAttemptMax = 2 * kSecond;  // to connect to an upstream and hear from it
constexpr int kSuspensionDoublingsMax = 4;
constexpr Micros kSteadyService = 60 * kSecond;  // after which earlier failures are forgotten

}  // namespace

ZonePlan PlanZone(const Registry::Nodes& nodes, const Registration& self) {
  ZonePlan plan;
  if (self.zone.empty()) return plan;
  std::vector<NodeId> voters;
  std::vector<std::pair<std::int64_t, NodeId>> older;
  for (const auto& [id, node] : nodes) {
    const Registration& other = node.registration;
    if (id == self.id || other.zone != self.zone || other.peer_urls.empty()) continue;
    if (other.role == NodeRole::kVoter) voters.push_back(id);
    if (other.role != NodeRole::kLearner) continue;
    if (std::pair(other.boot, id) < std::pair(self.boot, self.id)) {
      older.emplace_back(other.boot, id);
    } else {
      plan.younger.push_back(id);
    }
  }
  const int voter_tier = older.size() < kZoneFanOut ? kVoterFirstTier : kVoterLastTier;
  for (const NodeId id : voters) plan.upstreams.push_back({id, voter_tier});
  plan.oldest = older.empty();
  if (plan.oldest) return plan;
  std::sort(older.begin(), older.end());
  const std::size_t parent = (older.size() - 1) / kZoneFanOut;
  for (std::size_t i = 0; i < kZoneRelays && parent + i < older.size(); ++i) {
    plan.upstreams.push_back({older[parent + i].second, kFirstRelayTier + static_cast<int>(i)});
  }
  return plan;
}

void ZonePreference::SetPlan(const ZonePlan& plan) {
  std::vector<Preferred> next;
  for (const ZonePlan::Upstream& upstream : plan.upstreams) {
    const auto known = std::find_if(preferred_.begin(), preferred_.end(), [&](const Preferred& p) {
      return p.upstream.id == upstream.id;
    });
    next.push_back(known == preferred_.end() ? Preferred() : *known);
    next.back().upstream = upstream;
  }
  preferred_ = std::move(next);
  younger_ = plan.younger;
  oldest_ = plan.oldest;
}

// The leader's work must not grow with the number of learners, so it feeds one of them at most.
int ZonePreference::TierOf(const Preferred& preferred, NodeId leader) const {
  if (preferred.upstream.id != leader) return preferred.upstream.tier;
  return oldest_ ? kLeaderTier : kNone;
}

int ZonePreference::Tier(NodeId id, NodeId leader) const {
  return TierAt(kNever, id, leader);
}

int ZonePreference::TierAt(Time now, NodeId id, NodeId leader) const {
  for (const Preferred& p : preferred_) {
    if (p.upstream.id == id && p.suspended_until <= now) return TierOf(p, leader);
  }
  return kNone;
}

Time ZonePreference::BetterAt(NodeId current, NodeId leader) const {
  const int tier = Tier(current, leader);
  Time at = kNever;
  for (const Preferred& p : preferred_) {
    if (TierOf(p, leader) < tier) at = std::min(at, p.suspended_until);
  }
  return at;
}

bool ZonePreference::IsYounger(NodeId id) const {
  return std::binary_search(younger_.begin(), younger_.end(), id);
}

void ZonePreference::Rejected(Time now, NodeId id, bool unreachable) {
  // Long enough to time out on all planned upstreams, or they would be tried in turn for ever.
  const Micros try_all = kAttemptMax * static_cast<Micros>(preferred_.size());
  const Time until =
      now + (unreachable ? std::max(kFailureSuspension, try_all) : kNotReadySuspension);
  for (Preferred& p : preferred_) {
    if (p.upstream.id == id) p.suspended_until = std::max(p.suspended_until, until);
  }
}

void ZonePreference::Failed(Time now, NodeId id, Micros served) {
  for (Preferred& p : preferred_) {
    if (p.upstream.id != id) continue;
    if (served >= kSteadyService) p.failures = 0;
    p.suspended_until = now + (kFailureSuspension << p.failures);
    p.failures = std::min(p.failures + 1, kSuspensionDoublingsMax);
  }
}

}  // namespace coppice::replica
