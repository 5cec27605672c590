#pragma once

#include <cstddef>

#include "common/base/memory_plan.h"
#include "common/node/core/applier.h"
#include "common/node/core/idle_trim.h"
#include "common/node/core/log.h"
#include "common/node/core/store_upkeep.h"
#include "common/node/core/tail_server.h"

namespace coppice::node {

// CacheSizer keeps the core loop's caches and buffers within the current memory limit, and shrinks
// them further while the node is idle. Under a resizable limit, the windows of the log and the tail
// are configured at their largest, and each Step trims them. Thread: the core loop's.
class CacheSizer {
 public:
  struct Parts {
    mvcc::Store& store;
    Applier& applier;
    StoreUpkeep& upkeep;
    TailServer& tail;
  };

  // `parts` are configured by `plan`, and outlive this. `window_bytes` is the tail's.
  CacheSizer(Time now, const Parts& parts, const MemoryPlan& plan, std::size_t window_bytes);

  void Wrote(Time now, std::size_t bytes) { idle_.Wrote(now, bytes); }
  void Step(Time now, Log& log);  // in every turn
  Time NextDeadline() const { return idle_.NextDeadline(); }

 private:
  void Resize(Time now, Log& log);

  const Parts parts_;
  const MemoryPlan plan_;
  MemoryPlan sized_;  // what the parts follow now
  IdleTrim idle_;
};

}  // namespace coppice::node
