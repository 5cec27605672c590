#pragma once

#include <cstdint>

#include "common/base/time.h"

namespace coppice::io {

enum class ThreadKind : std::uint8_t {
  kLoop,              // turns at least once per Loop::kIdleMax, even without work
  kUrgentWorker,      // all writes wait for its tasks
  kBackgroundWorker,  // its tasks may take any time
};

// HangFinder decides from samples of one thread, taken every kInterval, whether the thread is hung.
//
// A thread makes progress when it finishes a turn or task, or uses the CPU. A slow disk therefore
// has the whole timeout for each single call. A worker may also be waiting for the storage engine's
// threads, so their work counts as its own. CPU use is no progress for a loop, whose turns are
// short, nor for an urgent worker after kTaskMax.
//
// Time is counted in samples, not by a clock, so a pause of the whole process counts as one
// interval. Pure.
class HangFinder {
 public:
  static constexpr Micros kInterval = 250 * kMillisecond;
  // Until a thread is unhealthy; at most half of the timeout.
  static constexpr Micros kUrgentLimit = 5 * kSecond;
  static constexpr Micros kBackgroundLimit = 30 * kSecond;
  static constexpr Micros kTaskMax = 600 * kSecond;

  enum class Verdict : std::uint8_t { kHealthy, kUnhealthy, kFatal };
  struct Sample {
    std::uint64_t turn = 0;   // LoopWatch::turn
    Micros cpu = 0;           // that the thread has used so far
    bool engine_ran = false;  // the storage engine's threads used the CPU since the last sample
  };

  // `timeout`: without progress for so long, the verdict is kFatal. 0: it never is.
  HangFinder(ThreadKind kind, Micros timeout) : kind_(kind), timeout_(timeout) {}

  Verdict Step(const Sample& sample);
  // For how long the thread has made no progress.
  Micros stalled() const;
  // Whether the next sample's `engine_ran` may matter.
  bool needs_engine() const { return kind_ != ThreadKind::kLoop && turn_ % 2 != 0; }

 private:
  Micros Spinning() const;

  const ThreadKind kind_;
  const Micros timeout_;
  std::uint64_t turn_ = 0;
  Micros cpu_ = 0;
  // Of the current turn or task.
  Micros age_ = 0;
  Micros busy_ = 0;
  Micros blocked_ = 0;      // since the thread last ran
  Micros all_blocked_ = 0;  // since it or the engine last ran
};

}  // namespace coppice::io
