#pragma once

#include <functional>
#include <memory>
#include <string>
#include <string_view>

#include "common/mvcc/checkpoint.h"
#include "common/mvcc/rocksdb/disk_space.h"
#include "rocksdb/db.h"

namespace coppice::mvcc {

// Change this if the engine begins to write files that an earlier release cannot read.
constexpr std::string_view kRocksDbFileFormat = "rocksdb/5";

// Flushes `db`, and pins its files with hard links in a subdirectory of its own. Unlike
// rocksdb::Checkpoint, it never copies a table, syncs nothing, and leaves out the OPTIONS file, by
// which a node recognizes its own store. Fails if the disk is nearly full or has no hard links.
StatusOr<std::unique_ptr<Checkpoint>> LinkCheckpoint(rocksdb::DB& db, FreeSpace free,
                                                     const std::function<Status()>& flush);

// Removes the checkpoints that a crash has left in the store at `path`.
void RemoveCheckpoints(const std::string& path);

}  // namespace coppice::mvcc
