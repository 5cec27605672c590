#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <vector>

#include "common/base/time.h"

namespace coppice::ui {

struct LoopFigures {
  std::uint64_t awake_us = 0;     // the clock, less the time that the loop has waited for events
  std::uint64_t runnable_us = 0;  // its thread has run, or waited for a processor
  bool operator==(const LoopFigures&) const = default;
};

// A process's counters at one moment. They never decrease.
struct LoadCounters {
  Time at = 0;
  std::vector<LoopFigures> io{};
  LoopFigures core{};        // zero unless the core loop has its own thread
  std::uint64_t cpu_us = 0;  // at a proxy: CPU time, divided by the cores that it may use
  std::uint64_t apply_us = 0;
  std::uint64_t entries = 0;  // applied
  std::uint64_t sync_us = 0;  // of the log
  std::uint64_t syncs = 0;
  std::uint64_t reads = 0;
  std::uint64_t queued_reads = 0;
};

// What a process did during the last few seconds.
struct NodeLoad {
  // Percentages of the time.
  std::uint64_t mean = 0;     // of the I/O loops, or LoadCounters::cpu_us if that is more
  std::uint64_t busiest = 0;  // I/O loop
  std::uint64_t core = 0;
  std::uint64_t apply = 0;
  std::uint64_t sync = 0;
  // The increases of LoadCounters.
  std::uint64_t entries = 0;
  std::uint64_t sync_us = 0;
  std::uint64_t syncs = 0;
  std::uint64_t reads = 0;
  std::uint64_t queued_reads = 0;
  bool operator==(const NodeLoad&) const = default;
};

// LoadWindow turns counters that are read every kInterval into averages. Pure. Thread: one.
class LoadWindow {
 public:
  static constexpr Micros kInterval = kSecond;
  static constexpr std::size_t kIntervals = 5;

  // The number of loops must not change.
  void Add(LoadCounters counters);
  // The time before the first reading counts as idle, so a busy start is not taken for saturation.
  NodeLoad Average(std::size_t intervals = kIntervals) const;

 private:
  std::deque<LoadCounters> readings_;
};

}  // namespace coppice::ui
