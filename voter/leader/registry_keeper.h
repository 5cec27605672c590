#pragma once

#include <algorithm>
#include <map>
#include <string>
#include <utility>
#include <vector>

#include "common/replica/membership.h"
#include "common/replica/registry/registry.h"

namespace coppice::voter {

// The leader's part of the registry: who was heard of when, in memory only. Joins, changes and
// expiries become entries; renewals never do. A new leader waits a full TTL before it expires
// anyone, for it cannot know what its predecessor heard. Silence counts only while a quorum keeps
// confirming this leader: during a pause or an outage, heartbeats could not have arrived.
//
// The Registry would give a name to whichever process started last. The keeper therefore holds back
// the join of a learner or proxy while another node with that name still sends heartbeats.
//
// It exists for one term. Pure; thread: the core loop's, which owns the Registry it looks at.
class RegistryKeeper {
 public:
  RegistryKeeper(Time now, const replica::Registry& registry)
      : registry_(registry), confirmed_at_(now), since_(now) {}

  // A quorum has confirmed this leader in a ReadIndex round that began at `sent_at`.
  void Confirmed(Time sent_at);
  // A voter that is not among these has been removed, and keeps no name.
  void SetMembership(replica::MembershipPtr membership) { membership_ = std::move(membership); }
  // These two append to `propose` the payloads of kControl entries to be proposed.
  void Received(Time now, const replica::RenewBundle& bundle, std::vector<std::string>& propose);
  // Looks at most twice a second, however often it is called: there may be thousands of nodes.
  void Expire(Time now, std::vector<std::string>& propose);
  Time NextDeadline() const;
  // Calls Expire when that is due. Unlike NextDeadline, next_step does not go over all nodes.
  void Step(Time now, std::vector<std::string>& propose);
  Time next_step() const { return next_step_; }
  // A node that has joined may expire the soonest.
  void Changed() { next_step_ = std::min(next_step_, stepped_at_ + kStepPause); }

 private:
  static constexpr Micros kStepPause = 50 * kMillisecond;
  struct Proposed {
    replica::Registration registration;
    Time retry_at = 0;
  };
  void ProposeJoin(Time now, const replica::Registration& join, std::vector<std::string>& propose);
  Time Deadline(NodeId id, const replica::Registry::Node& node) const;
  Time LastHeard(NodeId id) const;
  Time CountedUntil(Time now) const;
  bool NameIsInUse(Time now, const replica::Registration& join) const;

  const replica::Registry& registry_;
  replica::MembershipPtr membership_;
  Time confirmed_at_;                    // of the newest round, or the start of leadership
  Micros excused_ = 0;                   // the time without a quorum, in this leadership
  Time since_;                           // of leadership
  std::map<NodeId, Time> heard_;         // when, by our clock, less the age told and `excused_`
  std::map<NodeId, Proposed> proposed_;  // joins on their way, not to be proposed twice
  std::map<NodeId, Time> expiring_;      // expiries on their way: when to propose anew
  Time expire_at_ = 0;                   // when to look for silent ones again
  Time stepped_at_ = 0;
  Time next_step_ = 0;
};

}  // namespace coppice::voter
