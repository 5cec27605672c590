#pragma once

#include <atomic>
#include <chrono>
#include <condition_variable>
#include <cstdint>
#include <map>
#include <mutex>
#include <optional>

#include "common/base/thread.h"
#include "common/mvcc/rocksdb/compaction_space.h"
#include "common/mvcc/rocksdb/disk_space.h"
#include "common/mvcc/rocksdb/flush_thread.h"
#include "common/mvcc/rocksdb/garbage_collector.h"
#include "common/mvcc/rocksdb/open_snapshots.h"
#include "common/mvcc/rocksdb/reclaim.h"
#include "common/mvcc/rocksdb/rocksdb_space.h"
#include "rocksdb/db.h"

namespace coppice::mvcc {

// Whether to cancel a snapshot without which `held_bytes` could be freed, when the next flush takes
// up to `flush_bytes`. The fuller the disk, the less a snapshot may hold. Pure.
bool HoldsNeededSpace(std::uint64_t held_bytes, std::uint64_t free_bytes,
                      std::uint64_t flush_bytes);

// SpaceKeeper keeps a store working on a disk that is nearly full. Its thread adjusts the reserve,
// and stands in for compactions that do not fit: it reclaims erased rows, and keeps level 0 below
// the number of files at which RocksDB stops writes. It cancels the snapshots that hold space
// which the disk needs (ADR 0014). Thread: any.
class SpaceKeeper {
 public:
  struct Environment {  // outlives the keeper
    rocksdb::DB& db;
    rocksdb::ColumnFamilyHandle& rev;
    rocksdb::ColumnFamilyHandle& meta;
    OpenSnapshots& snapshots;
    CompactionSpace& space;
    const SpaceWait& wait;
    FlushThread& flusher;
    GarbageCollector& collector;  // polled by the thread
    const std::atomic<bool>& stop_reclaiming;
  };
  SpaceKeeper(const Environment& environment, std::optional<DiskReserve> reserve);
  ~SpaceKeeper();
  SpaceKeeper(const SpaceKeeper&) = delete;
  SpaceKeeper& operator=(const SpaceKeeper&) = delete;

  // Reclaims all that it can, on the calling thread. Cancels no snapshot.
  Reclaimed ReclaimNow();

 private:
  using Clock = std::chrono::steady_clock;

  void Run();
  bool CheckStarved();
  void ReclaimIfDue();
  void BeforeFlush();
  // Returns whether the disk is still short of space, and no compaction is running.
  bool WaitForCompactionsIfShort(std::uint64_t flush_bytes) const;
  std::uint64_t FlushBytes() const;
  Reclaimed RunPass(double share_min) const;
  // These three need reclaiming_.
  bool TakeWork();
  Reclaimed Reclaim(double share_min);
  bool ReleaseSnapshots();  // cancels those that hold needed space; false if there are none

  const Environment env_;
  std::mutex reclaiming_;        // held during a pass; protects the next three
  Clock::time_point rested_at_;  // no background pass begins earlier
  Clock::time_point retry_at_ = Clock::time_point::max();  // if the last pass was incomplete
  std::map<OpenSnapshots::Id, std::uint64_t> held_bytes_;  // as of the last pass

  // Only for the thread:
  std::optional<DiskReserve> reserve_;
  Clock::time_point starved_until_;

  std::mutex mutex_;  // protects stopping_
  std::condition_variable changed_;
  bool stopping_ = false;
  Thread thread_;
};

}  // namespace coppice::mvcc
