#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <string_view>
#include <vector>

#include "common/base/time.h"
#include "report.pb.h"

namespace coppice::ui {

// With large batches or values, apply is at least half of a node's work on writes.
constexpr std::uint64_t kWorkPerApply = 2;
constexpr std::size_t kWriteStageCount = 4;

struct LoopFigures {
  std::uint64_t awake_us = 0;     // the clock, less the time that the loop has waited for events
  std::uint64_t runnable_us = 0;  // its thread has run, or waited for a processor
  bool operator==(const LoopFigures&) const = default;
};

// A process's counters at one moment. Only `cores` can decrease.
struct LoadCounters {
  Time at = 0;
  std::vector<LoopFigures> io{};
  LoopFigures core{};                        // zero unless the core loop has its own thread
  std::vector<std::uint64_t> cpu_wait_us{};  // of each event loop
  std::uint64_t cpu_us = 0;
  double cores = 0;  // that its affinity and CPU quota allow; 0: unknown
  std::array<std::uint64_t, kWriteStageCount> worker_us{};  // by kWriteStages
  std::uint64_t apply_us = 0;                               // on any thread
  std::uint64_t entries = 0;                                // applied
  std::uint64_t sync_us = 0;                                // of the log
  std::uint64_t syncs = 0;
  std::uint64_t reads = 0;
  std::uint64_t queued_reads = 0;
};

// WriteStage is a serial step of the write path. A worker that has its name counts towards it. A
// stage that runs inline counts towards the thread that runs it.
struct WriteStage {
  std::string_view name;
  std::uint64_t (NodeLoad::*busy)() const;
  void (NodeLoad::*set_busy)(std::uint64_t);
};
inline constexpr std::array<WriteStage, kWriteStageCount> kWriteStages = {{
    {"core", &NodeLoad::core, &NodeLoad::set_core},
    {"apply", &NodeLoad::apply, &NodeLoad::set_apply},
    {"engine", &NodeLoad::engine, &NodeLoad::set_engine},
    {"send", &NodeLoad::send, &NodeLoad::set_send},
}};

WriteStage BusiestWriteStage(const NodeLoad& load);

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
