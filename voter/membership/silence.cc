#include "voter/membership/silence.h"

#include <algorithm>
#include <utility>

namespace coppice::voter {

void Silence::Step(Time now, Term leading) {
  const Micros passed = now - std::exchange(stepped_at_, now);
  if (std::exchange(leading_, leading) != leading || leading == Term()) {
    observed_ = 0;
    heard_.clear();
    return;
  }
  observed_ += std::min(passed, election_timeout_);
}

void Silence::Heard(NodeId member) {
  if (leading_ != Term()) heard_[member] = observed_;
}

Micros Silence::Of(NodeId member) const {
  const auto heard = heard_.find(member);
  return heard == heard_.end() ? observed_ : observed_ - heard->second;
}

bool Silence::IsLive(NodeId member) const {
  return heard_.contains(member) && Of(member) < election_timeout_;
}

}  // namespace coppice::voter
