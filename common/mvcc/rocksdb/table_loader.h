#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string_view>

#include "rocksdb/db.h"
#include "rocksdb/sst_file_writer.h"

namespace coppice::mvcc {

// TableLoader fills an empty column family with SST files, bypassing the memtables. They go to the
// family's last level. Thread: the engine's writer.
class TableLoader {
 public:
  // A file ends once it has `table_bytes`.
  TableLoader(rocksdb::DB& db, rocksdb::ColumnFamilyHandle& family, std::uint64_t table_bytes);

  // Keys must ascend. The row may be neither readable nor durable before Ingest.
  rocksdb::Status Add(std::string_view key, std::string_view value);
  // Syncs the current file, if there is one, and adds it to the family.
  rocksdb::Status Ingest();

 private:
  rocksdb::DB& db_;
  rocksdb::ColumnFamilyHandle& family_;
  const std::uint64_t table_bytes_;
  const std::unique_ptr<rocksdb::Env> env_;  // unlike the database's, it fails on a full disk
  std::optional<rocksdb::SstFileWriter> table_;
};

}  // namespace coppice::mvcc
