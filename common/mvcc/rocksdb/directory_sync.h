#pragma once

#include <memory>

#include "rocksdb/file_system.h"

namespace coppice::mvcc {

// An atomic flush syncs the store's directory while it holds RocksDB's mutex, which writes, reads
// and property lookups on the event loops need too. The returned file system postpones that sync
// until just before the next write to the MANIFEST, when the mutex is free. A file's name is
// therefore still durable before the MANIFEST refers to it. For one database in one directory.
std::shared_ptr<rocksdb::FileSystem> DeferDirectorySyncs(
    const std::shared_ptr<rocksdb::FileSystem>& base);

}  // namespace coppice::mvcc
