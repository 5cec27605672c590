#pragma once

#include <algorithm>
#include <optional>

#include "common/base/ids.h"
#include "common/base/time.h"

namespace coppice::node {

// WaitTimes tracks how long waits take, one at a time. Its results are rounded down to a multiple
// of `step`, so they can stay 0 on a healthy node and seldom change on a slow one. Pure.
class WaitTimes {
 public:
  // Disks that were slow together do not recover in the same instant.
  static constexpr Micros kRemembered = 5 * kSecond;
  static constexpr Micros kWarningInterval = 10 * kSecond;  // between log lines about long waits

  explicit WaitTimes(Micros step) : step_(step) {}

  void Began(Time now) { began_ = now; }
  void Ended(Time now) {
    const Micros took = Age(now);
    began_ = kNever;
    if (2 * took <= RecentMax(now)) return;
    slow_ = took;
    forget_at_ = now + kRemembered;
  }
  // Of the running wait; 0 if there is none.
  Micros Age(Time now) const { return now < began_ ? 0 : (now - began_) / step_ * step_; }
  // The longest recent wait, within a factor of two. The running one counts.
  Micros RecentMax(Time now) const { return std::max(Age(now), now < forget_at_ ? slow_ : 0); }

 private:
  Micros step_;
  Time began_ = kNever;
  Micros slow_ = 0;
  Time forget_at_ = 0;
};

// GoalTimer measures how long an index takes to reach a goal that moves. It notes the goal, times
// the way there, and then notes the goal again. Pure.
class GoalTimer {
 public:
  // Returns the length of the wait that has just ended, if any. Call it about once a second or more
  // often: a longer gap is taken for a pause of the process, and is not counted in full.
  std::optional<Micros> Step(Time now, Index reached, Index goal) {
    clock_ += std::clamp<Micros>(now - stepped_at_, 0, 2 * kSecond);
    stepped_at_ = std::max(stepped_at_, now);
    if (reached < std::min(noted_, goal)) return std::nullopt;
    const std::optional<Micros> took = waiting_ ? std::optional(wait()) : std::nullopt;
    if (waiting_) times_.Ended(clock_);
    noted_ = goal;
    waiting_ = reached < goal;
    if (waiting_) times_.Began(clock_);
    return took;
  }
  // Returns for how long `index` has stood still although it should advance.
  Micros StepStandstill(Time now, Index index, bool pending) {
    Step(now, index, pending ? index + 1 : index);
    return wait();
  }

  Micros wait() const { return waiting_ ? times_.Age(clock_) : 0; }
  Micros recent_max() const { return times_.RecentMax(clock_); }

 private:
  Time stepped_at_ = 0;
  Time clock_ = 0;  // without pauses
  Index noted_;
  bool waiting_ = false;
  WaitTimes times_{1};
};

}  // namespace coppice::node
