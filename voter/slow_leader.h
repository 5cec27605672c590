#pragma once

#include <algorithm>

#include "common/base/backoff.h"
#include "common/base/time.h"
#include "common/node/lag.h"

namespace coppice::voter {

// SlowLeader spaces out a voter's hand-overs for slow apply. Leading may be what makes it slow, and
// leadership would then circle among the voters. It outlives the term. Pure.
class SlowLeader {
 public:
  explicit SlowLeader(Micros election_timeout)
      : election_timeout_(election_timeout),
        pause_max_(300 * election_timeout),
        backoff_(10 * election_timeout, pause_max_) {}

  // Leadership that no hand-over has brought is not circling, so it may leave at once.
  void Elected(bool appointed) {
    if (!appointed) allowed_at_ = std::min(allowed_at_, attempted_at_);
  }
  bool MayHandOver(Time now, node::LagVerdict::HandOver verdict) const {
    using enum node::LagVerdict::HandOver;
    // A transfer refuses writes for up to an election timeout, so they get as long in between.
    if (verdict == kAtOnce) return now >= attempted_at_ + 2 * election_timeout_;
    return verdict == kAfterBackoff && now >= allowed_at_;
  }
  void Attempted(Time now) {
    if (now - allowed_at_ >= pause_max_) backoff_.Reset();
    attempted_at_ = now;
    allowed_at_ = now + backoff_.Next();
  }

 private:
  const Micros election_timeout_;
  const Micros pause_max_;
  Backoff backoff_;
  Time attempted_at_ = 0;
  Time allowed_at_ = 0;
};

}  // namespace coppice::voter
