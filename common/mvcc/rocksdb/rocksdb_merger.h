#pragma once

#include <atomic>

#include "common/mvcc/rocksdb/compaction_space.h"
#include "rocksdb/db.h"

namespace coppice::mvcc {

// MergeSmallTables merges the small tables of a column family on the calling thread (merges.h says
// which), up to some hundred megabytes in a call. RocksDB does not: keys ascend, so that the tables
// which flushes write do not overlap, and it moves each one down as it is.
// `all_levels`: RocksDB compacts nothing by itself, so that level 0 is merged here as well.
// Ends soon after `stop`. Tables that RocksDB is compacting are left for another time; that is no
// error, nor is a lack of disk space. Thread: one for a family.
rocksdb::Status MergeSmallTables(rocksdb::DB& db, rocksdb::ColumnFamilyHandle& family,
                                 CompactionSpace& space, bool all_levels,
                                 const std::atomic<bool>& stop);

// ShortenLevel0 merges small tables within level 0, for a disk on which they cannot be compacted
// into level 1. Returns false if flushes are blocked and no merge fits. Thread: any.
bool ShortenLevel0(rocksdb::DB& db, rocksdb::ColumnFamilyHandle& family, CompactionSpace& space);

// Whether CompactFiles failed because another compaction came first.
bool TakenByAnother(const rocksdb::Status& status);

// Rewrites all SST files in one compaction, where DB::CompactRange would rewrite the newest rows
// once for each level. Other compactions wait for it, so it skips a family of over 256 MiB. If it
// skips the family, or `stop` cancels it, TakenByAnother is true of the result. The caller has
// checked the space.
rocksdb::Status MergeAllTables(rocksdb::DB& db, rocksdb::ColumnFamilyHandle& family,
                               CompactionSpace& space, const std::atomic<bool>& stop);

}  // namespace coppice::mvcc
