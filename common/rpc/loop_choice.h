#pragma once

#include <algorithm>
#include <cstddef>
#include <span>

namespace coppice::rpc {

// These functions place client connections on the event loops of a process (ADR 0036). Reads on
// one loop share batches and ReadIndex rounds, so a proxy fills its loops in turn. Pure.

struct LoopLoad {
  std::size_t connections = 0;
  int busy_percent = 0;  // of the last second
};

constexpr int kLoopFilledPercent = 50;
constexpr int kLoopSaturatedPercent = 90;

// Returns the first loop that is less than half busy and has fewer than `fill` connections. If
// there is none, the loop with the fewest connections, but a saturated one only if all are.
inline std::size_t ChooseLoop(std::span<const LoopLoad> loops, std::size_t fill) {
  const auto has_room = [fill](const LoopLoad& loop) {
    return loop.connections < fill && loop.busy_percent < kLoopFilledPercent;
  };
  const auto emptier = [](const LoopLoad& a, const LoopLoad& b) {
    const bool saturated = a.busy_percent >= kLoopSaturatedPercent;
    if (saturated != (b.busy_percent >= kLoopSaturatedPercent)) return !saturated;
    return a.connections < b.connections;
  };
  auto chosen = std::find_if(loops.begin(), loops.end(), has_room);
  if (chosen == loops.end()) chosen = std::min_element(loops.begin(), loops.end(), emptier);
  return static_cast<std::size_t>(chosen - loops.begin());
}

// Returns whether some clients of a loop should reconnect: it is saturated, and they would land on
// a loop that is less than half busy.
inline bool ShouldShed(std::span<const LoopLoad> loops, std::size_t index, std::size_t fill) {
  return loops[index].busy_percent >= kLoopSaturatedPercent &&
         loops[ChooseLoop(loops, fill)].busy_percent < kLoopFilledPercent;
}

}  // namespace coppice::rpc
