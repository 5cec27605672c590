#pragma once

#include <cstddef>

#include "common/base/rng.h"
#include "common/base/time.h"

namespace coppice {

// Backoff yields the pauses between repeated attempts: `first`, and then twice the previous one, up
// to `max`. Pure.
class Backoff {
 public:
  constexpr Backoff(Micros first, Micros max) : first_(first), max_(max) {}

  Micros Next() { return After(count_++); }
  // Returns between half of Next() and all of it, so that nodes that failed together spread out.
  Micros Next(Rng& rng) {
    const Micros pause = Next();
    return rng.Between(pause / 2, pause);
  }
  void Reset() { count_ = 0; }

  Micros Peek() const { return After(count_); }  // what Next() would return
  std::size_t count() const { return count_; }   // of the pauses since the last Reset()
  // Returns the pause that follows `count` others, for a caller that counts them itself.
  constexpr Micros After(std::size_t count) const {
    return count < 63 && first_ <= max_ >> count ? first_ << count : max_;
  }

 private:
  Micros first_;
  Micros max_;
  std::size_t count_ = 0;
};

}  // namespace coppice
