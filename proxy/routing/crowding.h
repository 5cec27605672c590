#pragma once

#include <cstdint>

#include "common/base/time.h"

namespace coppice::proxy {

// Crowding tracks whether a proxy loop's reads need more than one backend (ADR 0033). Full backends
// then have queues by design, and lose races to idle ones. Ejecting them would move their queue to
// the next backend, and eject that too. Pure. Thread: its loop's.
class Crowding {
 public:
  // Counts of the backends at a routing decision. One full backend proves nothing: it may hang.
  void Observe(Time now, int full, int ejected_with_room) {
    if (full == 0 || full + ejected_with_room < 2) return;
    if (!Active(now)) since_ = now;
    until_ = now + kKept;
  }
  bool Active(Time now) const { return now < until_; }
  // Whether load explains a delay at a backend that reports this utilization, in percent.
  bool Explains(Time now, std::uint32_t busy) const {
    return Active(now) && (busy >= kWorking || now < since_ + kReportsLag);
  }

 private:
  static constexpr Micros kKept = 500 * kMillisecond;
  static constexpr Micros kReportsLag = 1 * kSecond;  // utilization is a moving average
  static constexpr std::uint32_t kWorking = 40;       // below the leader's limit for reads

  Time since_ = 0;
  Time until_ = 0;
};

}  // namespace coppice::proxy
