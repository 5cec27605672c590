#pragma once

#include <optional>

#include "common/base/memory_plan.h"
#include "common/node/core/applier.h"
#include "common/node/core/log.h"
#include "common/node/snapshot/catch_up.h"
#include "common/state/machine.h"

namespace coppice::node {

// SnapshotPlanner decides when a node fetches a snapshot, and whether it still wants one that has
// arrived. A node needs one if its next entries were truncated, or if it lacks the memory to apply
// them: the data may have shrunk since. Thread: the core loop's.
class SnapshotPlanner {
 public:
  // All arguments outlive this.
  SnapshotPlanner(const MemoryPlan& memory, const state::Machine& machine, const Applier& applier)
      : memory_(memory), machine_(machine), applier_(applier) {}

  // Steps `catch_up`. `truncated` is Log::Output::needs_state. Returns true if the fetched snapshot
  // is to be installed now.
  bool Step(Time now, std::optional<Index> truncated, const Log& log, CatchUp& catch_up);
  Log::Takes Takes(const Log& log, const CatchUp& catch_up) const;
  // Whether the fetched snapshot ends within the entries that the log has given out. The log must
  // then be kept: a voter may have acknowledged the entries that follow.
  bool KeepsLog(const CatchUp& catch_up) const {
    return catch_up.fetched()->applied <= applier_.given();
  }

 private:
  bool OutOfMemory() const;

  const MemoryPlan& memory_;
  const state::Machine& machine_;
  const Applier& applier_;
  Time ask_at_ = 0;  // while out of memory
};

}  // namespace coppice::node
