#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <vector>

#include "common/mvcc/rocksdb/rocksdb_engine.h"
#include "rocksdb/db.h"
#include "rocksdb/options.h"

namespace coppice::mvcc {

constexpr std::size_t kTableBlockBytes = 16U << 10;

// An SST file with this many bytes of values leaves level 1.
inline std::uint64_t LargeTableBytes(const RocksDbOptions& options) {
  return options.write_buffer_bytes / 4;
}

// Returns RocksDB's options for a store. `env` must outlive the database.
rocksdb::DBOptions DbOptions(const RocksDbOptions& options, rocksdb::Env& env);

// Returns the column families "default", "rev" and "meta", in this order.
std::vector<rocksdb::ColumnFamilyDescriptor> Families(
    const RocksDbOptions& options, const std::shared_ptr<rocksdb::Cache>& cache,
    const std::shared_ptr<rocksdb::SstPartitionerFactory>& aligner);

}  // namespace coppice::mvcc
