#pragma once

#include <algorithm>

#include "common/base/time.h"

namespace coppice::attach {

// Clearance records until when no other cluster can have taken over from etcd. Fence's checks
// extend it, and so do Connections' polls when those are late. It holds across sessions and terms.
struct Clearance {
  // Notes that a request waits for `time`, which is not in the future.
  bool Covers(Time time) {
    wanted = std::max(wanted, time);
    return time < until;
  }
  void Extend(Time time) { until = std::max(until, time); }

  Time until = 0;
  Time wanted = -1;
  Time alarm_seen_at = -1;  // one that may be another cluster's fence
};

}  // namespace coppice::attach
