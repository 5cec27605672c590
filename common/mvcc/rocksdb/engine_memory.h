#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <memory>

#include "common/mvcc/rocksdb/rocksdb_engine.h"
#include "rocksdb/cache.h"
#include "rocksdb/version.h"
#include "rocksdb/write_buffer_manager.h"

#if ROCKSDB_MAJOR >= 8
#include "rocksdb/advanced_cache.h"
#endif

namespace coppice::mvcc {

// EngineMemory keeps a database's block cache and memtables within the current memory limit.
// DB::SetOptions could resize memtables, but it blocks writes while it saves the OPTIONS file,
// which waits on a full disk. So a WriteBufferManager flushes them early instead. Thread: the
// engine's writer; cache() any.
class EngineMemory {
 public:
  explicit EngineMemory(const RocksDbOptions& options) : opened_(options) {
    if (options.memory.resizable()) {
      opened_.write_buffer_bytes = sized_.buffer_bytes;
      opened_.block_cache_bytes = sized_.block_cache_bytes;
      memtables_ = std::make_shared<rocksdb::WriteBufferManager>(kUnbounded);
    }
    cache_ = rocksdb::NewLRUCache(opened_.block_cache_bytes, 2);
  }

  // The database is opened with these three.
  const RocksDbOptions& options() const { return opened_; }
  const std::shared_ptr<rocksdb::Cache>& cache() const { return cache_; }
  const std::shared_ptr<rocksdb::WriteBufferManager>& memtables() const { return memtables_; }

  std::size_t write_buffer_bytes() const {
    return std::min(opened_.write_buffer_bytes, opened_.memory.Current().buffer_bytes);
  }

  void FollowLimit() {
    if (opened_.memory.current_limit() == sized_.flags.limit) return;
    sized_ = opened_.memory.Current();
    cache_->SetCapacity(sized_.block_cache_bytes);
    // One memtable is flushed at 7/8 of this size and a second at half, which makes two buffers.
    const bool lowered = sized_.buffer_bytes < opened_.write_buffer_bytes;
    memtables_->SetBufferSize(lowered ? sized_.buffer_bytes / 2 * 3 : kUnbounded);
  }

 private:
  static constexpr std::size_t kUnbounded = SIZE_MAX / 8;  // with 0, it would not count memtables

  RocksDbOptions opened_;
  MemoryPlan sized_ = opened_.memory.Current();
  std::shared_ptr<rocksdb::Cache> cache_;
  std::shared_ptr<rocksdb::WriteBufferManager> memtables_;  // null under a fixed limit
};

}  // namespace coppice::mvcc
