#pragma once

#include <algorithm>
#include <map>
#include <utility>

#include "common/base/ids.h"
#include "common/base/time.h"

namespace coppice::voter {

// Silence measures how long a leader has had no Raft message from each member. It counts only time
// that this leader has observed: it starts from zero in each term, and a pause of the process or a
// jump of its clock adds at most one election timeout. Pure. Thread: the core loop's.
class Silence {
 public:
  Silence(Time now, Micros election_timeout)
      : election_timeout_(election_timeout), stepped_at_(now) {}

  // Call this in every step.
  void Step(Time now) {
    observed_ += std::min(now - std::exchange(stepped_at_, now), election_timeout_);
  }
  void Heard(NodeId member) { heard_[member] = observed_; }

  Micros Of(NodeId member) const {
    const auto heard = heard_.find(member);
    return heard == heard_.end() ? observed_ : observed_ - heard->second;
  }
  // Returns whether the member has been heard in this term, within the last election timeout.
  bool IsLive(NodeId member) const {
    return heard_.contains(member) && Of(member) < election_timeout_;
  }

 private:
  const Micros election_timeout_;
  Time stepped_at_;
  Micros observed_ = 0;             // since this voter began to lead
  std::map<NodeId, Micros> heard_;  // observed_ at each member's last message
};

}  // namespace coppice::voter
