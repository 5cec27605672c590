#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <utility>
#include <vector>

#include "common/base/ids.h"
#include "common/base/time.h"
#include "common/replica/membership.h"
#include "common/replica/registry/registration.h"
#include "common/replica/registry/registry.h"

namespace coppice::replica {

// The leader's part of the registry: who was heard of when, in memory only. Joins, changes and
// expiries become entries; renewals never do. A new leader waits a full TTL before it expires
// anyone, for it cannot know what its predecessor heard. Silence counts only while a quorum keeps
// confirming this leader: during a pause or an outage, heartbeats could not have arrived.
//
// The Registry would give a name to whichever process started last. The keeper therefore holds back
// the join of a learner or proxy while another node with that name still sends heartbeats.
//
// Runs on every voter, and does nothing unless this one leads. Pure; thread: the core loop's, which
// owns the Registry it looks at.
class RegistryKeeper {
 public:
  explicit RegistryKeeper(const Registry& registry) : registry_(registry) {}

  // Each appends to `propose` the payloads of kControl entries to be proposed.
  void BecomeLeader(Time now);
  void StepDown();
  // A quorum has confirmed this leader in a ReadIndex round that began at `sent_at`.
  void Confirmed(Time sent_at);
  // A voter that is not among these has been removed, and keeps no name.
  void SetMembership(MembershipPtr membership) { membership_ = std::move(membership); }
  void Received(Time now, const RenewBundle& bundle, std::vector<std::string>& propose);
  // Looks at most twice a second, however often it is called: there may be thousands of nodes.
  void Expire(Time now, std::vector<std::string>& propose);
  Time NextDeadline() const;

  bool leading() const { return leading_; }

 private:
  struct Proposed {
    Registration registration;
    Time retry_at = 0;
  };
  void ProposeJoin(Time now, const Registration& join, std::vector<std::string>& propose);
  Time Deadline(NodeId id, const Registry::Node& node) const;
  Time LastHeard(NodeId id) const;
  Time CountedUntil(Time now) const;
  bool NameIsInUse(Time now, const Registration& join) const;

  const Registry& registry_;
  MembershipPtr membership_;
  bool leading_ = false;
  Time confirmed_at_ = 0;                // of the newest round, or the start of leadership
  Micros excused_ = 0;                   // the time without a quorum, in this leadership
  Time since_ = 0;                       // of leadership
  std::map<NodeId, Time> heard_;         // when, by our clock, less the age told and `excused_`
  std::map<NodeId, Proposed> proposed_;  // joins on their way, not to be proposed twice
  std::map<NodeId, Time> expiring_;      // expiries on their way: when to propose anew
  Time expire_at_ = 0;                   // when to look for silent ones again
};

// A registering node's part: what it and all below it send towards the leader, in bundles.
// It sends its whole registration until it finds it in the registry, then signs of life.
// `registry` is the replicated one (learners) or what the upstream sent (proxies).
// Pure; thread: its loop's.
class RegistryRenewer {
 public:
  // A node that does not register itself but relays for others (a follower): no `own`.
  explicit RegistryRenewer(const Registry& registry) : registry_(registry) {}

  void SetOwn(Registration own);  // at start and when it changes: parent, addresses
  void UpstreamChanged(Time now);
  void Received(Time now, const RenewBundle& bundle);  // from below
  // At NextDeadline: what to send upstream; empty if nothing is due. Only while there is an
  // upstream: without one the deadline stays in the past, and what children sent is kept.
  RenewBundle Take(Time now);
  Time NextDeadline() const;

  // Why the registry refuses us (a banned id, a name in use); empty if it does not.
  std::string Refused() const;

 private:
  struct Heard {
    std::int64_t boot = 0;
    Time at = 0;  // by our clock, less the age told
    MinorVersion version = kUnknownVersion;
    bool unverified = false;
  };
  bool Registered() const;
  Time OwnDue() const;

  const Registry& registry_;
  Registration own_;
  bool has_own_ = false;
  Time own_sent_at_ = 0;  // 0 = never, or to another upstream
  std::map<NodeId, Heard> renewals_;
  std::map<NodeId, Registration> joins_;
  std::size_t join_urls_ = 0;  // with a namespace, that were added to joins_
  Time bundle_due_ = kNever;
};

}  // namespace coppice::replica
