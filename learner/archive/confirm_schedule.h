#pragma once

#include <utility>

#include "common/base/ids.h"
#include "common/base/time.h"

namespace coppice::learner {

// ConfirmSchedule says when an archiving learner asks for the voters' time. Pure.
class ConfirmSchedule {
 public:
  static constexpr Micros kAfterWrite = kSecond;
  static constexpr Micros kInterval = 60 * kSecond;

  // Clocks can be wrong just after a boot, and a stamp that is ahead clamps all later ones. So only
  // a store without any stamp asks at once.
  ConfirmSchedule(Time now, Revision revision, bool has_stamp)
      : revision_(revision), due_(has_stamp ? now + kInterval : now) {}

  // Returns whether to ask now.
  bool Step(Time now, Revision revision) {
    if (std::exchange(revision_, revision) != revision) due_ = now + kAfterWrite;
    if (now < due_) return false;
    due_ = now + kInterval;
    return true;
  }

 private:
  Revision revision_;  // at the last step
  Time due_;
};

}  // namespace coppice::learner
