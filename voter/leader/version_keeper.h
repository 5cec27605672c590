#pragma once

#include <deque>
#include <map>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <utility>

#include "common/base/ids.h"
#include "common/base/time.h"
#include "common/replica/registry/registration.h"
#include "common/replica/version/cluster_version.h"

namespace coppice::voter {

// VersionKeeper keeps the ClusterVersion record up to date for one leader's term. It learns each
// node's version from registry renewals, and compares only the nodes that have changed.
//
// It proposes the complete record at the start of the term, during a downgrade, and when the
// storage version or the downgrade target changes. Otherwise it proposes a VersionDelta.
//
// Pure. Thread: the core loop's.
class VersionKeeper {
 public:
  using Members = std::span<const replica::Registration>;  // sorted by ID

  VersionKeeper(NodeId self, Term term) : self_(self), term_(term) {}

  void Received(Time now, const replica::RenewBundle& bundle);
  // Holds the cluster at `target` until a voter runs that version. 0 cancels.
  void SetDowngrade(MinorVersion target);
  // A kControl entry has been applied.
  void Applied(std::string_view payload);
  // This node may have joined or left the members.
  void NodeChanged(NodeId id);
  // Any node may have.
  void MembersChanged();
  // The storage version may have risen.
  void Changed() { due_ = 0; }

  // Returns the payload of a kControl entry to propose if the record is out of date. `applied` must
  // include every entry of earlier terms.
  std::optional<std::string> Step(Time now, const replica::ClusterVersion& applied,
                                  Members members);
  Time NextDeadline() const;

 private:
  struct Report {
    replica::NodeVersion node;
    Time at = 0;
  };
  void MarkAll(const replica::ClusterVersion& applied, Members members);
  std::optional<replica::NodeVersion> Wanted(NodeId id, const replica::ClusterVersion& applied,
                                             Members members) const;
  replica::VersionDelta Compare(Time now, const replica::ClusterVersion& applied, Members members);
  void ExpireReport(Time now, NodeId id);
  bool NeedsComplete(const replica::ClusterVersion& applied,
                     const replica::VersionDelta& delta) const;
  replica::ClusterVersion Complete(replica::ClusterVersion record,
                                   const replica::VersionDelta& delta, Members members);

  NodeId self_;
  Term term_;
  std::map<NodeId, Report> reports_;
  // The nodes that have a report but are not members, and when to look at each again.
  std::deque<std::pair<Time, NodeId>> strangers_;
  // Invariant: unless `mark_all_` is set, the applied record is right about every other node.
  std::set<NodeId> marked_;
  bool mark_all_ = true;
  std::optional<MinorVersion> downgrade_;  // empty: as the applied record says
  MinorVersion storage_ = 0;               // of the last complete proposal
  std::string proposed_;
  Time proposed_at_ = 0;
  Time due_ = 0;
};

}  // namespace coppice::voter
