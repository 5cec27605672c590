#pragma once

#include <algorithm>
#include <cstdint>
#include <optional>

#include "common/base/backoff.h"
#include "common/base/time.h"

namespace coppice::learner {

// BaseSchedule decides when a learner writes a base: when its chain has none, when the last one is
// old, and when replaying the log since would take longer than a base is worth. Pure.
class BaseSchedule {
 public:
  static constexpr std::uint64_t kLogBytesMin = 1U << 30;
  // Fetching a segment takes about as long as so many bytes, however small it is.
  static constexpr std::uint64_t kSegmentCostBytes = 256U << 10;
  static constexpr Micros kPauseMax = 300 * kSecond;

  explicit BaseSchedule(Micros interval) : interval_(interval) {}

  // The chain is new, or the target has lost objects of it.
  void NeedsBase() { based_at_.reset(); }
  // The chain's newest base was taken at that time.
  void HasBase(Time taken) { based_at_ = taken; }
  bool has_base() const { return based_at_.has_value(); }
  // Returns the total since the last base.
  std::uint64_t Logged(std::uint64_t bytes) {
    return log_bytes_ += std::max(bytes, kSegmentCostBytes);
  }

  bool pausing(Time now) const { return now < paused_until_; }
  bool IsDue(Time now, std::uint64_t store_bytes) const {
    return !pausing(now) && (!based_at_ || now - *based_at_ >= interval_ ||
                             log_bytes_ >= std::max(kLogBytesMin, 2 * store_bytes));
  }
  void Began(Time now) {
    began_ = now;
    log_bytes_ = 0;
    if (now - paused_until_ > 6 * kPauseMax) backoff_.Reset();
  }
  // The pause doubles while attempts fail, or gaps keep occurring.
  void Ended(Time now, bool written) {
    const bool routine = written && has_base();
    if (written) based_at_ = began_;
    if (routine) backoff_.Reset();
    paused_until_ = routine ? now : now + backoff_.Next();
  }

 private:
  const Micros interval_;
  std::optional<Time> based_at_;
  Time began_ = 0;
  std::uint64_t log_bytes_ = 0;
  Backoff backoff_{kSecond, kPauseMax};
  Time paused_until_ = 0;
};

}  // namespace coppice::learner
