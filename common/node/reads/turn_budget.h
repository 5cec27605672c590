#pragma once

#include <algorithm>

#include "common/io/loop.h"
#include "common/node/requests/tuning.h"

namespace coppice::node {

// TurnBudget limits reads to Tuning::reads_per_turn in each turn of an event loop. It counts their
// work in the steps of mvcc::Effort, so that it seldom has to read the clock. Thread: the loop's.
class TurnBudget {
 public:
  TurnBudget(io::Loop& loop, const Tuning& tuning) : loop_(loop), tuning_(tuning) {}

  void Spend(std::int64_t steps) { steps_ += steps; }
  // The first call in a turn renews the budget.
  bool Exhausted() {
    if (loop_.wake_time() != turn_) {
      turn_ = loop_.wake_time();
      deadline_ = loop_.now() + tuning_.reads_per_turn;
      steps_ = 0;
    }
    if (steps_ < std::min(kStepsPerClockRead, tuning_.read_steps)) return false;
    if (loop_.Refresh() >= deadline_) return true;
    steps_ = 0;
    return false;
  }

 private:
  static constexpr std::int64_t kStepsPerClockRead = 800;  // about 50 us

  io::Loop& loop_;
  const Tuning& tuning_;
  Time turn_ = -1;  // when it began
  Time deadline_ = 0;
  std::int64_t steps_ = 0;  // since the clock was read
};

}  // namespace coppice::node
