#pragma once

#include <algorithm>
#include <cstddef>

#include "common/base/time.h"

namespace coppice::proxy {

// Pacer decides when a batch of requests leaves for the backends. A ReadIndex round or a log sync
// costs the cluster about the same for one request as for hundreds, so under high concurrency a
// request waits briefly for others (ADR 0036).
//
// A batch leaves when it has a quarter of the recent peak concurrency, so clients that wait for
// their answers keep several batches in flight and are not slowed down by the timer. It leaves at
// the latest after a pause that grows with that peak. With few clients nothing waits.
//
// Pure. The owner calls Arrived and Ended once for each request.
class Pacer {
 public:
  static constexpr std::size_t kPeakMin = 16;
  static constexpr Micros kPausePerRequest = 20;         // of the peak
  static constexpr Micros kPauseMax = 5 * kMillisecond;  // in production
  static constexpr Micros kHalfLife = 200 * kMillisecond;

  explicit Pacer(Micros pause_max) : pause_max_(pause_max) {}

  void Arrived(Time now) {
    const Micros halvings = (now - halved_at_) / kHalfLife;
    halved_at_ += halvings * kHalfLife;
    peak_ = std::max(peak_ >> std::min<Micros>(halvings, 32), ++open_);
    ++batch_;
  }
  // A request has joined a batch that has left already.
  void Joined() { --batch_; }
  void Ended() { --open_; }

  // When the current batch is to leave, if it is not empty.
  Time Due() const {
    const bool lone = last_batch_ <= 1 && open_ <= 1;
    if (lone || peak_ < kPeakMin || batch_ >= peak_ / 4) return 0;
    return sent_at_ + std::min(pause_max_, static_cast<Micros>(peak_) * kPausePerRequest);
  }
  void Sent(Time now) {
    sent_at_ = now;
    last_batch_ = batch_;
    batch_ = 0;
  }

 private:
  const Micros pause_max_;
  std::size_t open_ = 0;  // in the batch or in flight
  std::size_t peak_ = 0;  // of open_
  std::size_t batch_ = 0;
  std::size_t last_batch_ = 0;
  Time halved_at_ = 0;
  Time sent_at_ = 0;
};

}  // namespace coppice::proxy
