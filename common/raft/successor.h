#pragma once

#include <algorithm>
#include <optional>

#include "common/raft/core.h"
#include "common/raft/roles.h"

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
  // A voter that has recently applied entries much faster than this one does; 0 if there is none.
  NodeId Faster(const OwnHealth& own) const;

  const Leader& leader;
  const Configuration& configuration;
  Index commit;
  Micros election_timeout = 0;
  Time now = 0;
};

// HandOverBackoff spaces out a voter's hand-overs for slow apply. Leading may be what makes it
// slow, and leadership would then circle among the voters. It outlives the term. Pure.
class HandOverBackoff {
 public:
  bool Allows(Time now) const { return now >= allowed_at_; }
  void Attempted(Time now, Micros election_timeout);
  // The voter was slow before it was elected, so leading is not the cause.
  void ElectedWhileSlow(Time now) { allowed_at_ = std::min(allowed_at_, now); }

 private:
  Time allowed_at_ = 0;
  Micros pause_ = 0;
};

}  // namespace coppice::raft
