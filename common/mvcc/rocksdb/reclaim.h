#pragma once

#include <atomic>
#include <cstdint>
#include <map>
#include <memory>

#include "common/mvcc/rocksdb/compaction_space.h"
#include "common/mvcc/rocksdb/open_snapshots.h"
#include "rocksdb/compaction_filter.h"
#include "rocksdb/db.h"

namespace coppice::mvcc {

struct Reclaimed {
  rocksdb::Status status;
  std::uint64_t needed_bytes = 0;  // free space for the smallest file that did not fit; 0: all did
  bool postponed = false;          // another compaction was using some files
  bool undeleted = false;          // RocksDB still keeps a file that the pass has replaced
  // The snapshots that keep erased rows, and how many bytes of each the next pass could free
  // without it. Files that it would not rewrite, or has no room to, count as 0.
  std::map<OpenSnapshots::Id, std::uint64_t> held_bytes;
};

// ReclaimTables frees the space of erased rows on a disk that is too full for RocksDB's
// compactions, which rewrite all overlapping files at once. It rewrites one SST file at a time,
// within its level, and so needs space only for the rows that remain of that file.
//
// It reads the whole family, and rewrites the files of which more than `share_min` is erased. Only
// flushed erasures count, and only of rows that none of `snapshots` sees. The family must have
// ReclaimFilter. Ends soon after `stop`. Thread: any.
Reclaimed ReclaimTables(rocksdb::DB& db, rocksdb::ColumnFamilyHandle& family,
                        const OpenSnapshots& snapshots, CompactionSpace& space, double share_min,
                        const std::atomic<bool>& stop);

// Has no effect on other compactions.
std::shared_ptr<rocksdb::CompactionFilterFactory> ReclaimFilter();

}  // namespace coppice::mvcc
