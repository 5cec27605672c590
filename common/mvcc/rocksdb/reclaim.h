#pragma once

#include <atomic>
#include <cstdint>
#include <memory>

#include "common/mvcc/rocksdb/compaction_space.h"
#include "rocksdb/compaction_filter.h"
#include "rocksdb/db.h"

namespace coppice::mvcc {

struct Reclaimed {
  rocksdb::Status status;
  std::uint64_t needed_bytes = 0;  // free space for the smallest file that did not fit; 0: all did
  bool postponed = false;          // a snapshot or another compaction was using some files
};

// ReclaimTables frees the space of erased rows on a disk that is too full for RocksDB's
// compactions, which rewrite all overlapping files at once. It rewrites one SST file at a time,
// within its level, and so needs space only for the rows that remain of that file.
//
// It reads the whole family, and rewrites the files of which more than `share_min` is erased. Only
// flushed erasures count. The family must have ReclaimFilter. Ends soon after `stop`. Thread: any.
Reclaimed ReclaimTables(rocksdb::DB& db, rocksdb::ColumnFamilyHandle& family,
                        CompactionSpace& space, double share_min, const std::atomic<bool>& stop);

// Has no effect on other compactions.
std::shared_ptr<rocksdb::CompactionFilterFactory> ReclaimFilter();

}  // namespace coppice::mvcc
