#pragma once

#include <algorithm>

#include "common/base/ids.h"
#include "common/base/time.h"

namespace coppice::api {

// CreationBurst recognizes when a loop's clients open many linearizable watches in quick
// succession, as etcd's Go client does one at a time after it reconnects. Watches with a start
// revision can then share ReadIndex rounds (WatchSession::OnMessage, ADR 0036). Pure.
class CreationBurst {
 public:
  static constexpr int kCreationsMin = 32;
  static constexpr Micros kGapMax = 20 * kMillisecond;  // between two creations
  static constexpr Micros kAgeMax = 50 * kMillisecond;  // of the revision that Recent returns

  void Created(Time now) {
    creations_ = now - created_at_ <= kGapMax ? std::min(creations_ + 1, kCreationsMin) : 1;
    created_at_ = now;
  }
  // A linearizable admission that began at `asked_at` has returned `revision`.
  void Admitted(Time asked_at, Revision revision) {
    asked_at_ = std::max(asked_at_, asked_at);
    revision_ = std::max(revision_, revision);
  }
  // During a burst, returns a revision that was the latest at most kAgeMax ago. Otherwise 0.
  Revision Recent(Time now) const {
    const bool burst = creations_ == kCreationsMin && now - created_at_ <= kGapMax;
    return burst && now - asked_at_ <= kAgeMax ? revision_ : 0;
  }

 private:
  int creations_ = 0;
  Time created_at_ = 0;
  Time asked_at_ = 0;
  Revision revision_ = 0;
};

}  // namespace coppice::api
