#pragma once

#include <memory>
#include <vector>

#include "common/mvcc/rocksdb/rocksdb_engine.h"
#include "rocksdb/db.h"
#include "rocksdb/options.h"

namespace coppice::mvcc {

// Returns RocksDB's options for a store. `env` must outlive the database.
rocksdb::DBOptions DbOptions(const RocksDbOptions& options, rocksdb::Env& env);

// Returns the column families "default", "rev" and "meta", in this order.
std::vector<rocksdb::ColumnFamilyDescriptor> Families(const RocksDbOptions& options,
                                                      const std::shared_ptr<rocksdb::Cache>& cache);

}  // namespace coppice::mvcc
