#pragma once

#include <algorithm>
#include <utility>

#include "common/base/rng.h"
#include "common/base/time.h"

namespace coppice {

// Backoff yields the pauses between repeated attempts: `first`, and then twice the previous one, up
// to `max`. Pure.
class Backoff {
 public:
  constexpr Backoff(Micros first, Micros max) : first_(first), max_(max), next_(first) {}

  Micros Next() { return std::min(std::exchange(next_, std::min(2 * next_, max_)), max_); }
  // Returns between half of Next() and all of it, so that nodes that failed together spread out.
  Micros Next(Rng& rng) {
    const Micros pause = Next();
    return rng.Between(pause / 2, pause);
  }
  void Reset() { next_ = first_; }

 private:
  Micros first_;
  Micros max_;
  Micros next_;
};

}  // namespace coppice
