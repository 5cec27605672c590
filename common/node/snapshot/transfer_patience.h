#pragma once

#include <algorithm>
#include <utility>

#include "common/base/backoff.h"
#include "common/base/time.h"

namespace coppice::node {

// A source keeps a checkpoint for this long after the last request, and a fetcher waits as long.
constexpr Micros kTransferSilenceMax = 300 * kSecond;

// TransferPatience decides when a fetcher looks for another source, because its own is silent.
// Starting over costs about as much time as the transfer has taken, so it waits for that long. The
// shortest wait doubles with each source that it leaves, in case they are all merely slow. Pure.
class TransferPatience {
 public:
  static constexpr Micros kWaitMin = 10 * kSecond;

  void NewSource(Time now) {
    if (stalled()) wait_min_.Next();
    stepped_at_ = now;
    silent_for_ = invested_ = 0;
  }
  void Heard() { invested_ += std::min(std::exchange(silent_for_, 0), kWaitMin); }
  // `waiting`: for the source, rather than for this node's own disk.
  void Step(Time now, bool waiting) {
    // A process that was suspended has not been listening.
    const Micros passed = std::min(now - std::exchange(stepped_at_, now), 2 * kSecond);
    (waiting ? silent_for_ : invested_) += passed;
  }
  Time NextDeadline() const { return stepped_at_ + kSecond; }

  Micros silent_for() const { return silent_for_; }
  bool stalled() const { return silent_for_ >= std::clamp(invested_, wait_min_.Peek(), kWaitMax); }
  bool exhausted() const { return silent_for_ >= kTransferSilenceMax; }

 private:
  static constexpr Micros kWaitMax = 120 * kSecond;

  Backoff wait_min_{kWaitMin, kWaitMax};
  Time stepped_at_ = 0;
  Micros silent_for_ = 0;
  Micros invested_ = 0;
};

}  // namespace coppice::node
