#pragma once

#include <cstdint>
#include <map>
#include <string>

#include "common/base/ids.h"
#include "common/base/time.h"
#include "common/replica/registry/registration.h"
#include "common/replica/registry/registry.h"

namespace coppice::replica {

constexpr int kRenewalsPerTtl = 4;
constexpr Micros kRenewBundle = 500 * kMillisecond;  // how long a relay may hold a renewal

// Returns the other node that has the name of `join` and may still be running, or null.
const Registration* RivalOf(const Registry& registry, const Registration& join);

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
