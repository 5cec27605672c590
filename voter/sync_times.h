#pragma once

#include <algorithm>

#include "common/base/time.h"

namespace coppice::voter {

// SyncTimes tracks how long log syncs take, one at a time. ApplyBacklog uses it for the waits of
// committed entries too. Its results are rounded down to a multiple of `step`, so they stay 0 on a
// healthy voter and seldom change on a slow one. Pure.
class SyncTimes {
 public:
  // Disks that were slow together do not recover in the same instant.
  static constexpr Micros kRemembered = 5 * kSecond;

  explicit SyncTimes(Micros step) : step_(step) {}

  void Began(Time now) { began_ = now; }
  void Ended(Time now) {
    const Micros took = Age(now);
    began_ = kNever;
    if (2 * took <= RecentMax(now)) return;
    slow_ = took;
    forget_at_ = now + kRemembered;
  }
  // Of the running sync; 0 if there is none.
  Micros Age(Time now) const { return now < began_ ? 0 : (now - began_) / step_ * step_; }
  // The longest recent sync, within a factor of two. The running one counts.
  Micros RecentMax(Time now) const { return std::max(Age(now), now < forget_at_ ? slow_ : 0); }

 private:
  const Micros step_;
  Time began_ = kNever;
  Micros slow_ = 0;
  Time forget_at_ = 0;
};

}  // namespace coppice::voter
