#pragma once

#include <algorithm>

#include "common/base/time.h"

namespace coppice::raft {

// RoundTrip estimates the network's share of the time that a peer takes to answer, as the minimum
// of the last 10 to 20 s. Load and disk syncs raise the mean, but hardly the minimum, so windows
// that are sized by it do not grow under overload. Pure. Thread: the core's.
class RoundTrip {
 public:
  void Add(Time now, Micros sample) {
    if (now - window_from_ >= kWindow) {
      window_from_ = now;
      before_ = current_;
      current_ = 0;
    }
    current_ = current_ == 0 ? sample : std::min(current_, sample);
  }
  // 0: not measured yet.
  Micros value() const { return before_ == 0 ? current_ : std::min(before_, current_); }

 private:
  static constexpr Micros kWindow = 10 * kSecond;

  Time window_from_ = 0;
  Micros current_ = 0;
  Micros before_ = 0;
};

}  // namespace coppice::raft
