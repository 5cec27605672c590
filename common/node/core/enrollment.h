#pragma once

#include <deque>
#include <optional>
#include <string>
#include <vector>

#include "common/base/entry.h"
#include "common/base/time.h"
#include "common/links/own_lineage.h"
#include "common/node/core/log.h"
#include "common/replica/registry/registry_renewer.h"
#include "voter/leader/version_keeper.h"

namespace coppice::node {

// Enrollment keeps this node in the registry: it sends the node's registration towards the leader
// until the registry has it, then signs of life, together with those of the nodes below. At the
// leader it takes them in, and has the registry changed when somebody joins or is gone.
// The same messages carry each node's version, so the leader also maintains the cluster version
// here. Thread: the core loop's.
class Enrollment {
 public:
  explicit Enrollment(const replica::Registry& registry) : keeper_(registry), renewer_(registry) {}

  // What other nodes say of themselves, or of those below them.
  void Received(Time now, const replica::RenewBundle& bundle);
  // The way to the leader is another one, or this node's addresses are.
  void WayChanged(Time now, const Log& log);
  // Adds what is due to what the log gets next.
  void Step(Time now, const Log& log, Log::Input& to_log);
  // Follows Step. `applied_term` is the term of the last entry that `facts` reflect.
  void StepVersion(Time now, const Facts& facts, Term applied_term,
                   const links::OwnLineage& lineage, Log::Input& to_log);
  // A batch that ends with `last` has been applied. `changes` is null if the registry is the same.
  void Applied(const Entry& last, const replica::RegistryChangesPtr& changes);
  // The registry, the members or the cluster version record have changed.
  void StateChanged();
  void SetDowngrade(MinorVersion target);  // CorePort::SetDowngrade
  Time NextDeadline(Term applied_term) const;

  // Why the registry does not take this node: empty if it does.
  std::string Refused() const { return renewer_.Refused(); }

 private:
  replica::RegistryKeeper keeper_;
  replica::RegistryRenewer renewer_;
  std::optional<replica::VersionKeeper> versions_;    // while this node leads
  std::vector<std::string> changes_;                  // of the registry, to be proposed
  std::deque<replica::RegistryChangesPtr> unlisted_;  // applied, but not yet in Facts::members
  Time next_ = 0;
  Time looked_at_ = 0;
};

}  // namespace coppice::node
