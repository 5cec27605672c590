#pragma once

#include <algorithm>
#include <string>

#include "common/base/time.h"
#include "common/node/core/log.h"
#include "common/replica/registry/registry_renewer.h"

namespace coppice::node {

// Enrollment keeps this node in the registry: it sends the node's registration towards the leader
// until the registry has it, then signs of life, together with those of the nodes below.
// Thread: the core loop's.
class Enrollment {
 public:
  explicit Enrollment(const replica::Registry& registry) : renewer_(registry) {}

  // What other nodes say of themselves, or of those below them.
  void Received(Time now, const replica::RenewBundle& bundle) {
    renewer_.Received(now, bundle);
    next_ = std::min(next_, renewer_.NextDeadline());
  }
  // The way to the leader is another one, or this node's addresses are.
  void WayChanged(Time now, const Log& log) {
    renewer_.SetOwn(log.Own());
    renewer_.UpstreamChanged(now);
    next_ = 0;
  }
  // Adds what is due to what the log gets next.
  void Step(Time now, const Log& log, Log::Input& to_log) {
    if (now < next_) return;
    if (log.HasWay()) to_log.renewals = renewer_.Take(now);
    looked_at_ = now;
    next_ = log.HasWay() ? std::max(now + kPause, renewer_.NextDeadline()) : kNever;
  }
  void RegistryChanged() { next_ = std::min(next_, looked_at_ + kPause); }
  Time NextDeadline() const { return next_; }

  // Why the registry does not take this node: empty if it does.
  std::string Refused() const { return renewer_.Refused(); }

 private:
  static constexpr Micros kPause = 50 * kMillisecond;  // between two looks

  replica::RegistryRenewer renewer_;
  Time next_ = 0;
  Time looked_at_ = 0;
};

}  // namespace coppice::node
