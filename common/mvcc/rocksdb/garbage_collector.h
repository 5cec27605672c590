#pragma once

#include <atomic>
#include <chrono>
#include <condition_variable>
#include <cstdint>
#include <mutex>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "common/mvcc/rocksdb/compaction_space.h"
#include "common/mvcc/rocksdb/table_catalog.h"
#include "common/mvcc/rocksdb/table_layout.h"
#include "rocksdb/db.h"

namespace coppice::mvcc {

// GarbageCollector rewrites an SST file once 30% of its bytes are erased, and maintains the
// TableLayout that makes this possible for one file at a time (ADR 0014). It only chooses ordinary
// compactions, so a wrong estimate costs space or writes, never data.
//
// It works in turns on RocksDB's compaction thread. If it falls behind, it therefore delays the
// compactions of level 0, which eventually stalls writes. Thread: any.
class GarbageCollector {
 public:
  struct Environment {  // outlives the collector
    rocksdb::DB& db;
    rocksdb::ColumnFamilyHandle& rev;
    CompactionSpace& space;
    std::mutex& merging;  // excludes merges and defragmentation during a turn
    const std::atomic<bool>& stop;
  };
  // `large_bytes` is that of the family's TableSampler.
  GarbageCollector(const Environment& environment, std::uint64_t large_bytes);
  // Waits for a running turn. `stop` must be set.
  ~GarbageCollector();
  GarbageCollector(const GarbageCollector&) = delete;
  GarbageCollector& operator=(const GarbageCollector&) = delete;

  // Schedules a turn unless there is nothing new to look at. Call it regularly.
  void Poll();

 private:
  using Clock = std::chrono::steady_clock;
  using Compaction = TableLayout::Compaction;
  using Version = std::pair<std::uint64_t, std::uint64_t>;  // of the files and the snapshots
  enum class Outcome : std::uint8_t { kDone, kMore, kPostponed };

  Version CurrentVersion() const;
  void Schedule();
  void Run();
  Outcome TakeTurn();
  std::optional<Compaction> NextCompaction(const TableLayout& layout);
  void Survey(const TableLayout& layout);
  bool Compact(const Compaction& compaction);

  const Environment env_;

  // Only for the running turn:
  TableCatalog catalog_;
  std::vector<std::string> due_;  // files to rewrite, the emptiest last
  bool drain_first_ = false;      // some of their erasures are in level 0
  std::uint64_t surveyed_ = 0;    // the sequence number up to which erasures need no survey
  Clock::time_point survey_at_;   // no survey begins earlier
  Clock::time_point retry_at_;    // no turn begins earlier

  std::mutex mutex_;  // protects the rest
  std::condition_variable ended_;
  bool scheduled_ = false;       // a turn is queued or running
  std::optional<Version> done_;  // at which nothing was left to do
};

}  // namespace coppice::mvcc
