#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>

#include "common/base/memory_plan.h"
#include "common/base/status.h"
#include "common/mvcc/rocksdb/disk_space.h"
#include "common/mvcc/store.h"

namespace coppice::mvcc {

// Of blocks that are written from now on; those that are there are read as they are.
enum class Compression : std::uint8_t { kNone, kLz4, kZstd };
Compression CompressionNamed(std::string_view name);  // "none", "lz4" or "zstd"

struct RocksDbOptions {
  Compression compression = Compression::kLz4;
  std::size_t write_buffer_bytes = 64U << 20;  // of the rows, before RocksDB flushes by itself
  std::size_t block_cache_bytes = 32U << 20;
  int open_files_max = 256;  // that are kept open to be read
  // Flush and compact only in calls, on the caller's thread: a simulation must be repeatable.
  bool no_background_work = false;
  bool keeps_reserve = false;  // see DiskReserve
  FreeSpace free_space{};      // for tests; null: the file system's
  // If resizable, it overrides the two sizes above. The engine follows it at the next Apply or
  // ReleaseMemory, but write buffers never exceed the size that they had when it was opened.
  MemoryPlan memory{};
  // For filling a new database from one thread. Rows of kRev go straight into SST files. They must
  // ascend and be no erasures, and only Flush makes them readable. Batches are not atomic.
  bool bulk_load = false;
};

// The options of a server, with the buffers of its memory plan.
RocksDbOptions ServerOptions(std::string_view compression, const MemoryPlan& memory);

// Opens or creates the database in the directory `path`, whose parent exists. Its own log is off:
// what was applied since the last Flush is lost in a crash, all families alike.
// Its files are as many as its data needs, however often it was flushed
// (docs/internals/adr/0014-files-of-the-store.md).
// Errors: ResourceExhausted (no space), DataLoss (damage), Unavailable (another process holds it).
StatusOr<std::unique_ptr<KvEngine>> OpenRocksDb(const std::string& path,
                                                const RocksDbOptions& options = {});

// Removes the database in the directory `path`, which nobody has open; none is fine.
Status RemoveRocksDb(const std::string& path);

}  // namespace coppice::mvcc
