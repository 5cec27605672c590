#pragma once

#include <functional>

#include "common/base/time.h"
#include "common/io/loop.h"

namespace coppice::io {

// Ticker calls its owner every 100 ms, but only every 500 ms while the owner may rest. Resting
// ticks fall on multiples of that interval, so they share a wake-up with other aligned timers.
// The owner calls AfterTurn at the end of each turn, so a rest ends in the turn that brought work.
// Thread: its loop's.
class Ticker {
 public:
  static constexpr Micros kInterval = 100 * kMillisecond;
  static constexpr Micros kRestInterval = 500 * kMillisecond;

  // `tick` is told how long after its due time it runs.
  Ticker(Loop& loop, std::function<void(Micros lateness)> tick);
  ~Ticker();
  Ticker(const Ticker&) = delete;
  Ticker& operator=(const Ticker&) = delete;

  // Without this, it never rests. `may_rest` is asked after each tick, and after each resting turn.
  void RestWhile(std::function<bool()> may_rest) { may_rest_ = std::move(may_rest); }
  void Start() { At(loop_.now() + kInterval); }
  void AfterTurn() {
    if (resting_ && !may_rest_()) EndRest();
  }
  // The next tick comes kInterval after the last one, or at once if that time has passed.
  void EndRest();
  void TickNow();  // in this turn or the next

 private:
  void At(Time when);
  void Fire();

  Loop& loop_;
  const std::function<void(Micros)> tick_;
  std::function<bool()> may_rest_;
  Loop::TimerId timer_ = 0;
  Time due_ = kNever;  // kNever: no timer is set
  Time ticked_at_ = 0;
  bool resting_ = false;
};

}  // namespace coppice::io
