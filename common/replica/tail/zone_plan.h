#pragma once

#include <cstddef>
#include <cstdint>
#include <vector>

#include "common/base/backoff.h"
#include "common/base/ids.h"
#include "common/base/time.h"
#include "common/replica/registry/registry.h"

// Which upstreams a learner prefers, so that the log enters its zone only once, and no node feeds
// many learners (ADR 0035).
// Pure. Thread: the core loop's.
namespace coppice::replica {

constexpr std::size_t kZoneFanOut = 32;       // learners per relay, while all relays are healthy
constexpr std::size_t kZoneRelays = 3;        // a learner's planned relay and its two substitutes
constexpr std::size_t kRelayFanOut = 8;       // the default of --relay-fan-out
constexpr std::size_t kOverflowDepthMax = 3;  // hops from a voter that a plan without a zone allows

// ZonePlan lists the upstreams that a learner prefers.
struct ZonePlan {
  struct Upstream {
    NodeId id;
    int tier = 0;           // lower is better
    std::int64_t boot = 0;  // in an overflow plan, a restart ends its suspension
  };
  std::vector<Upstream> upstreams{};
  bool oldest = false;            // of its zone's learners; only this one may follow the leader
  std::vector<NodeId> younger{};  // the learners of its zone that started later, sorted by ID
  // Such a plan only moves a learner that has a working upstream, because its nodes are not known
  // to reach each other or to be close.
  bool overflow = false;
  NodeId parent{};          // an overflow plan only moves a learner that still follows this node
  bool sole_voter = false;  // the leader has no follower to send learners to
  Micros delay = 0;         // for which an upstream must have been in the plan
};

// Plans for the learner `self`, which need not be registered. The zone's kZoneFanOut oldest
// learners prefer its voters to their relays, and the others their relays to its voters.
//
// The zone's learners form a tree, ordered by start time. Every learner computes the same tree from
// the registry. A relay is always older than its subscribers, so the tree has no cycles, and a
// learner that starts or restarts displaces no other. In a zone without voters, the oldest learner
// gets an overflow plan that leads back to a follower.
ZonePlan PlanZone(const Registry::Nodes& nodes, const Registration& self);

// Plans for the learner `self`, which has no zone, from the upstreams that the registry shows.
//
// Each node keeps `fan_out` learners without a zone: first those that relay, then those that have
// followed it longest. Any other learner prefers the nodes that feed fewer, nearest to the voters
// first. A learner that is kept prefers only those that are nearer to the voters than its upstream,
// or a follower to the leader. So the tree fills level by level, and then no learner moves.
//
// Only learners that are kept can be preferred, and they only move up, so moves form no cycles. The
// delay makes them take turns, so that they do not all move to the same spare place. The plan is
// empty if `fan_out` is 0.
ZonePlan PlanOverflow(const Registry::Nodes& nodes, const Registration& self, std::size_t fan_out);

// ZonePreference ranks upstreams by a ZonePlan, and suspends the preference for those that have
// failed. A suspended upstream can still be chosen, like any node outside the zone.
class ZonePreference {
 public:
  static constexpr int kNone = 9;  // the tier of a node that is not preferred

  // Keeps the suspensions of upstreams that stay in the plan. An overflow plan also remembers
  // those that leave it, because an unsteady node does so whenever it is full.
  void SetPlan(Time now, const ZonePlan& plan);

  // Returns the node's tier while `leader` leads, whether or not it is suspended.
  int Tier(NodeId id, NodeId leader) const;
  // The same, but kNone while it is suspended.
  int TierAt(Time now, NodeId id, NodeId leader) const;
  // Returns when an upstream of a better tier than `current` may be tried; kNever if there is none.
  Time BetterAt(NodeId current, NodeId leader) const;
  // Returns whether `id` is a learner of this zone that started after this one.
  bool IsYounger(NodeId id) const;
  bool overflow() const { return plan_.overflow; }  // as in ZonePlan

  // A connection attempt did not lead to a subscription. In an overflow plan that can be permanent,
  // so the suspension doubles each time.
  void Rejected(Time now, NodeId id, bool unreachable);
  // A subscription that had lasted `served` broke or stalled. Repeated failures double the
  // suspension, so that a learner does not flap between an unsteady relay and another zone.
  void Failed(Time now, NodeId id, Micros served);

 private:
  static constexpr Micros kSuspensionMin = 5 * kSecond;
  static constexpr Micros kSuspensionMax = 80 * kSecond;

  struct Preferred {
    ZonePlan::Upstream upstream{.id = NodeId(), .tier = kNone};  // kNone: it has left the plan
    Time listed_at = 0;
    Time suspended_until = 0;
    Backoff suspension{kSuspensionMin, kSuspensionMax};
  };
  int TierOf(const Preferred& preferred, NodeId leader) const;
  Time DueAt(const Preferred& preferred) const;

  ZonePlan plan_;
  std::vector<Preferred> preferred_;
};

}  // namespace coppice::replica
