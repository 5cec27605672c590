#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>

#include "common/mvcc/rocksdb/table_contents.h"
#include "common/mvcc/rocksdb/table_layout.h"
#include "rocksdb/db.h"

namespace coppice::mvcc {

// TableCatalog describes the SST files of a column family, and estimates how much of each is
// erased. It caches their contents. Thread: one at a time.
class TableCatalog {
 public:
  struct Estimate {
    double erased_share = 0;       // of the bytes of the file's rows
    std::uint64_t read_bytes = 0;  // roughly what the lookups cost
  };

  // `large_bytes` is that of the family's TableSampler.
  TableCatalog(rocksdb::DB& db, rocksdb::ColumnFamilyHandle& family, std::uint64_t large_bytes)
      : db_(db), family_(family), large_bytes_(large_bytes) {}

  // Returns nothing if a file cannot be read, usually because a compaction has just removed it.
  std::optional<TableLayout> Load();
  // Looks up the sampled keys of a file of the last layout. Only flushed erasures count.
  Estimate EstimateGarbage(const std::string& name);

 private:
  const TableContents* ContentsOf(const rocksdb::SstFileMetaData& file);
  std::uint64_t OldestSnapshot() const;

  rocksdb::DB& db_;
  rocksdb::ColumnFamilyHandle& family_;
  const std::uint64_t large_bytes_;
  std::map<std::string, TableContents> contents_;  // by file name
};

}  // namespace coppice::mvcc
