#pragma once

#include <string>
#include <vector>

#include "common/base/entry.h"
#include "common/replica/membership.h"
#include "common/replica/version/cluster_version.h"
#include "test/sim/coverage.h"
#include "voter/voter.h"

namespace coppice::sim {

// CommittedLog has all entries that a cluster has committed, as its voters came to know of them,
// and with them who the members are. Voters may drop theirs. Thread: the world's.
class CommittedLog {
 public:
  explicit CommittedLog(Coverage& coverage) : coverage_(coverage) {}

  // After a turn of a voter.
  void Take(const voter::Voter& voter, Time now);
  const std::vector<EntryPtr>& entries() const { return entries_; }        // from the first one on
  const std::vector<Time>& committed_at() const { return committed_at_; }  // of each entry
  // As of the last entry; nobody before the first one.
  const replica::Membership& members() const { return members_; }
  bool members_changed() const { return changed_; }  // since the cluster began

 private:
  void MembersChanged(const replica::Membership& next);
  void TakeVersion(const Entry& entry);

  Coverage& coverage_;
  std::vector<EntryPtr> entries_;
  std::vector<Time> committed_at_;
  replica::Membership members_;
  Term version_term_;  // of the last complete version record
  bool changed_ = false;
};

}  // namespace coppice::sim
