#pragma once

#include <atomic>
#include <cstdint>
#include <memory>

#include "common/base/metrics.h"
#include "common/io/loop.h"
#include "common/io/timer.h"
#include "common/mvcc/store.h"
#include "common/node/core/replica_core.h"
#include "common/node/snapshot/catch_up.h"
#include "common/process/host.h"

namespace coppice::node {

// StoreMetrics exports the store, its engine, compactions and fetched snapshots. A scrape runs on
// an event loop and must not wait, so it reads only the published view and atomics. Everything else
// is sampled once a second: on the core loop if that loop owns it, and on a worker thread if it
// needs the engine's locks. Outlives the registry's last rendering. Thread: built on main's, then
// the core loop's.
class StoreMetrics {
 public:
  StoreMetrics(process::Host& host, ReplicaCore& core, const CatchUp& catch_up,
               metrics::Registry& registry);

  void Start() { Tick(); }

 private:
  using Sample = std::atomic<std::uint64_t>;

  void AddViewMetrics(metrics::Registry& registry);
  void AddSampledMetrics(metrics::Registry& registry);
  void AddConditionMetrics(metrics::Registry& registry);
  void Tick();
  void SampleEngine();

  ReplicaCore& core_;
  mvcc::Store& store_;
  const CatchUp& catch_up_;
  io::Timer timer_{core_.turns().loop()};
  bool sampling_ = false;  // the worker is busy

  // Written by the core loop.
  std::atomic<Revision> erased_through_{0};
  Sample fetching_{0};
  Sample installed_{0};
  Sample interrupted_{0};

  // Written by the worker.
  Sample disk_bytes_{0};
  Sample table_files_{0};
  Sample memtable_bytes_{0};
  Sample block_cache_bytes_{0};
  Sample pending_compaction_bytes_{0};
  Sample stalled_{0};
  Sample rows_erased_{0};
  Sample flushed_bytes_{0};
  Sample compacted_bytes_{0};
  metrics::Histogram& syncs_;

  const std::unique_ptr<process::Host::Worker> worker_;  // dies before what it writes
};

}  // namespace coppice::node
