#pragma once

#include <algorithm>
#include <utility>

#include "common/base/ids.h"
#include "common/base/time.h"

namespace coppice::node {

// CrashRecovery decides for how long a restarted node withholds its data, because it has served
// newer data before (ADR 0054). Pure. Thread: the core loop's.
class CrashRecovery {
 public:
  static constexpr Micros kIsolationMax = 10 * kSecond;

  struct Input {
    Index applied;
    bool had_round = false;  // the store is current, whatever the mark says
    bool isolated = false;   // a learner that has no source for the missing entries
  };

  CrashRecovery(Index applied, Index served)
      : served_(served), applied_(applied), pending_(applied < served) {}

  // Returns true in the step in which the node gives up. Only progress resets the time spent in
  // isolation, so an upstream that keeps accepting and dropping the node does not.
  bool Step(Time now, const Input& in) {
    if (!pending_) return false;
    // A process that was suspended has not tried to reach anybody meanwhile.
    if (isolated_at_ != kNever) isolated_for_ += std::min(now - isolated_at_, 4 * kInterval);
    isolated_at_ = in.isolated ? now : kNever;
    if (std::exchange(applied_, in.applied) != in.applied) isolated_for_ = 0;
    const bool recovered = in.applied >= served_ || in.had_round;
    const bool gives_up = !recovered && in.isolated && isolated_for_ >= kIsolationMax;
    pending_ = !recovered && !gives_up;
    return gives_up;
  }
  Time NextDeadline() const {
    return pending_ && isolated_at_ != kNever ? isolated_at_ + kInterval : kNever;
  }
  bool pending() const { return pending_; }

 private:
  static constexpr Micros kInterval = 250 * kMillisecond;

  const Index served_;
  Index applied_;
  bool pending_;
  Time isolated_at_ = kNever;  // the last step, if the node was isolated then
  Micros isolated_for_ = 0;
};

}  // namespace coppice::node
