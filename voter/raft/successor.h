#pragma once

#include <optional>

#include "voter/raft/core.h"
#include "voter/raft/roles.h"

namespace coppice::raft {

// Successors chooses the voter that a leader hands over to. It is a view of the leader's state at
// one moment (ADR 0009 for slow disks, ADR 0060 for slow apply). Pure.
struct Successors {
  // Nothing unless that member has answered within an election timeout.
  std::optional<Health> HealthOf(NodeId member) const;
  // For a leader that must leave: a voter that keeps up, then the one in the best condition, then
  // the one with the longest log. 0 if none answers.
  NodeId Any() const;
  // A voter that would lead better than this one; 0 if there is none. When all voters have the same
  // trouble, an election would only add to it.
  NodeId Healthier(const OwnHealth& own, Index durable) const;
  // A voter that has recently applied entries much sooner than after `wait`; 0 if there is none.
  NodeId Faster(Condition own, Micros wait) const;

  const Leader& leader;
  const Configuration& configuration;
  Index commit;
  Micros election_timeout = 0;
  Time now = 0;
};

}  // namespace coppice::raft
