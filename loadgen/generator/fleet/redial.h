#pragma once

#include <algorithm>
#include <cstddef>

#include "common/base/rng.h"
#include "common/base/time.h"

namespace coppice::loadgen {

// Redial chooses where and when an agent connects next. Like gRPC's pick_first with shuffled
// addresses, it tries every target without a pause, and backs off once all have failed. The
// constants are those of gRPC's connection backoff protocol. Pure.
class Redial {
 public:
  static constexpr Micros kConnectTimeout = 20 * kSecond;

  Redial(std::size_t targets, std::size_t first) : targets_(targets), target_(first % targets) {}

  std::size_t target() const { return target_; }

  // Moves on from a connection that had worked. The next attempt is due at once.
  void Lost(Rng& rng) {
    failures_ = 0;
    backoff_ = kBackoffMin;
    if (targets_ > 1) target_ = (target_ + 1 + rng.Below(targets_ - 1)) % targets_;
  }

  // Moves on from a failed attempt, and returns the pause before the next one.
  Micros Failed(Rng& rng) {
    target_ = (target_ + 1) % targets_;
    if (++failures_ % targets_ != 0) return 0;
    const Micros pause = rng.Between(backoff_ * 4 / 5, backoff_ * 6 / 5);
    backoff_ = std::min(backoff_ * 8 / 5, kBackoffMax);
    return pause;
  }

 private:
  static constexpr Micros kBackoffMin = kSecond;
  static constexpr Micros kBackoffMax = 120 * kSecond;

  std::size_t targets_;
  std::size_t target_;
  std::size_t failures_ = 0;
  Micros backoff_ = kBackoffMin;
};

}  // namespace coppice::loadgen
