#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <vector>

#include "common/base/status.h"
#include "common/mvcc/deletes/key_revisions.h"
#include "common/mvcc/index/btree.h"
#include "common/mvcc/kv_engine.h"
#include "common/mvcc/mutex.h"

namespace coppice::mvcc {

// DeleteMark holds the part of the delete table that applying entries changes. Every compaction
// stores it, so that a later start can tell whether the table lacks any erased tombstones.
struct DeleteMark {
  // Deletes through this revision may be unknown. A watch from revision 1 is never proven.
  Revision floor = 1;
  std::uint64_t tombstones = 0;  // that the table has recorded, or has yet to record

  KvEngine::Write Row(Revision compact_revision, Revision revision) const;
};

// DeleteTable remembers in bounded space where a sweep has erased tombstones, so that the store can
// tell whether a range has changed since a compacted revision (ADR 0071). For any range it returns
// at least the revision of the newest such delete above DeleteMark::floor.
//
// It is a stack of runs, each less than half as large as the one before. A sweep adds a run, and
// only the runs that have changed are written.
//
// Thread: Newest and bytes by any, CountLoaded by the threads of a load, the rest by the writer.
class DeleteTable {
 public:
  explicit DeleteTable(std::size_t bytes_max) : bytes_max_(bytes_max) {}

  Revision Newest(const KeyRange& range) const;
  std::size_t bytes() const;

  // --- Opening a store, in this order.
  Status Load(const KvEngine& engine);  // DataLoss if a row is malformed
  void CountLoaded(Revision tombstone);
  // Raises the floor unless the table and the loaded tombstones together have every delete.
  DeleteMark FinishLoad(Revision compact_revision) const;

  // --- A sweep, in this order.
  // Counts each tombstone that leaves the index.
  void CountReleased(Revision tombstone) { released_ += tombstone >= through_ ? 1 : 0; }
  // Records a key's newest one, before a view lacks it. Keys ascend within a sweep.
  void Add(std::string_view key, Revision tombstone);
  // Coarsens the table to half of `bytes_max` if it is full. That needs up to three times
  // `bytes_max` for a moment, and some milliseconds. `index` tells where the live keys are.
  void Trim(const Inner& index);
  // The index has no tombstone left below `compact_revision`.
  void EndSweep(Revision compact_revision);
  // Write these rows before the sweep erases anything, and then call Stored.
  bool has_unstored() const { return unstored_; }
  std::vector<KvEngine::Write> UnstoredRows() const;
  void Stored();

 private:
  void MergeRuns(bool all);

  const std::size_t bytes_max_;
  mutable Mutex mutex_;  // the writer changes runs_ under it only for a moment
  std::vector<KeyRevisions> runs_ ABSL_GUARDED_BY(mutex_);
  bool appending_ = false;  // the last run takes the sweep's next keys

  Revision through_ = 0;        // every delete below it is recorded, or not above the floor
  std::uint64_t released_ = 0;  // tombstones that have left the index
  bool unstored_ = false;
  std::size_t unchanged_runs_ = 0;        // the first ones, since they were stored
  std::vector<std::size_t> stored_rows_;  // of each stored run

  // The stored mark, and the loaded tombstones from `through_` on.
  DeleteMark marked_;
  Revision marked_compaction_ = 0;
  Revision marked_revision_ = 0;
  std::atomic<std::uint64_t> loaded_{0};
  std::atomic<std::uint64_t> loaded_through_mark_{0};
};

}  // namespace coppice::mvcc
