#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <mutex>
#include <vector>

#include "common/load/wait_history.h"
#include "common/node/core/log.h"

namespace coppice::node {

class Applier;

// WaitTracker records what a voter's or learner's oldest read and write wait for. It works per
// batch, so a request costs it nothing. I/O loops can read it while the core loop is blocked.
// Thread: Set and Observe on the core loop, the rest on any.
class WaitTracker {
 public:
  // A wait ends when its stage changes, or `progress`, which identifies the oldest batch.
  void Set(Time now, WaitPath path, WaitStage stage, std::uint64_t progress = 0);
  // Sets the paths of reads and writes, at the end of a turn.
  void Observe(Time now, const Log& log, const Applier& applier, const replica::ReadGate& gate);

  // For replica::NodeState: the waits that a proxy may not have heard of, with `now` as time 0.
  std::vector<Wait> Report(Time now);
  // For a request of this node's own client, with the pauses of its I/O loop.
  load::Delays Explain(const load::Gaps& pauses, WaitPath path, Time from, Time now);
  // When a wait last ended that had blocked the core loop.
  Time unblocked_at() const { return unblocked_at_.load(std::memory_order_relaxed); }

 private:
  struct Current {
    WaitStage stage = WaitStage::kNone;
    std::uint64_t progress = 0;
    Time since = 0;
  };

  bool Record(Time now, WaitPath path, bool open);
  void RecordOpen(Time now);

  std::atomic<Time> unblocked_at_{0};
  std::mutex mutex_;  // protects the rest; Set, the only writer of current_, reads that without it
  std::array<Current, kWaitPaths> current_;
  load::WaitHistory history_;
};

}  // namespace coppice::node
