#pragma once

#include <memory>
#include <string>
#include <utility>

#include "common/mvcc/large_batch.h"
#include "common/mvcc/rocksdb/compaction_space.h"
#include "rocksdb/db.h"
#include "rocksdb/write_batch.h"

namespace coppice::mvcc {

// LargeWrite hands a LargeBatch to RocksDB: as two SST files that bypass the memtables, or else as
// a write batch (docs/internals/adr/0042-memory-limit.md). Thread: the engine's writer.
class LargeWrite {
 public:
  LargeWrite(rocksdb::DB& db, rocksdb::ColumnFamilyHandle& rev, rocksdb::ColumnFamilyHandle& meta,
             std::shared_ptr<CompactionSpace> space, const LargeBatch& batch)
      : db_(db), rev_(rev), meta_(meta), space_(std::move(space)), batch_(batch) {}

  // True if the batch fits a write buffer, or if the disk is short and memory is not.
  bool PrefersMemory(std::size_t write_buffer_bytes, bool flush_is_waiting) const;
  rocksdb::Status FillWriteBatch(rocksdb::WriteBatch& out) const;

  // An erasure of the batch's first row, which does not exist yet. Flushed before Ingest, it keeps
  // the new file in level 0. A file that overlaps nothing would go to the last level, far below the
  // erasures that free its space.
  KvEngine::Write Anchor() const;
  // Adds both files in one atomic MANIFEST update. All earlier batches must be flushed. Returns
  // NoSpace, and changes nothing, if the files cannot be written for lack of space or descriptors.
  rocksdb::Status Ingest() const;

 private:
  rocksdb::Status WriteTables() const;

  rocksdb::DB& db_;
  rocksdb::ColumnFamilyHandle& rev_;
  rocksdb::ColumnFamilyHandle& meta_;
  const std::shared_ptr<CompactionSpace> space_;
  const LargeBatch& batch_;
};

// Names in the database's directory of files that are written to be ingested.
constexpr const char* kStagedRev = "/staged-rev.sst";
constexpr const char* kStagedMeta = "/staged-meta.sst";
// Returns the argument that moves such a file into `family`.
rocksdb::IngestExternalFileArg StagedTable(const rocksdb::DB& db,
                                           rocksdb::ColumnFamilyHandle& family, const char* name);

// Removes the files that a crash during Ingest has left in the database's directory.
rocksdb::Status RemoveStagedTables(const std::string& directory);

}  // namespace coppice::mvcc
