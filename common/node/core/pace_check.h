#pragma once

#include <algorithm>

#include "common/base/ids.h"
#include "common/base/time.h"
#include "common/node/core/progress_check.h"

namespace coppice::node {

// PaceCheck decides whether a node applies so slowly that linearizable reads time out there, while
// another node would answer them. It notes what the most advanced voter has applied, and measures
// how long this node takes to get there. That voter is therefore never slow, whatever delays all
// nodes alike, and neither is the only voter. Pure.
class PaceCheck {
 public:
  static constexpr Micros kSlow = 5 * kSecond;  // etcdctl's timeout
  // A node stays slow until it has been within kRecovered for kHold.
  static constexpr Micros kRecovered = 2 * kSecond;
  static constexpr Micros kHold = 5 * kSecond;
  // Voters report at least once a second, so one that is silent for so long sets the pace no more.
  static constexpr Micros kReportValid = 3 * kSecond;

  // Another node has applied this entry.
  void Reported(Time now, Index applied) {
    if (applied < front_ && now < reported_at_ + kReportValid) return;
    front_ = applied;
    reported_at_ = now;
  }

  // Returns whether the node is slow. One that has not been ready yet recovers as soon as it has
  // caught up. Call it about once a second or more often.
  bool Step(Time now, Index applied, bool was_ready) {
    if (applied >= std::min(target_, front_)) target_ = front_;
    const Micros waited = timer_.Step(now, target_, applied < target_);
    if (waited >= (now < slow_until_ ? kRecovered : kSlow)) slow_until_ = now + kHold;
    if (!was_ready && applied >= front_) slow_until_ = 0;
    return now < slow_until_;
  }

  Index front() const { return front_; }

 private:
  Index front_;
  Time reported_at_ = 0;
  Index target_;  // front_, when the current measurement began
  StallTimer timer_;
  Time slow_until_ = 0;
};

}  // namespace coppice::node
