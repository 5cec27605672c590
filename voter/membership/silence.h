#pragma once

#include <map>

#include "common/base/ids.h"
#include "common/base/time.h"

namespace coppice::voter {

// Silence measures how long a leader has had no Raft message from each member. It counts only time
// that this leader has observed: it starts from zero in each term, and a pause of the process or a
// jump of its clock adds at most one election timeout. Pure. Thread: the core loop's.
class Silence {
 public:
  explicit Silence(Micros election_timeout) : election_timeout_(election_timeout) {}

  // Call this in every step. `leading` is the term in which this voter leads, or 0.
  void Step(Time now, Term leading);
  void Heard(NodeId member);

  Micros Of(NodeId member) const;
  // Returns whether the member has been heard in this term, within the last election timeout.
  bool IsLive(NodeId member) const;

 private:
  const Micros election_timeout_;
  Term leading_;
  Time stepped_at_ = 0;
  Micros observed_ = 0;             // since this voter began to lead
  std::map<NodeId, Micros> heard_;  // observed_ at each member's last message
};

}  // namespace coppice::voter
