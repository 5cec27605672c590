#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/status.h"

namespace coppice::mvcc {

class Checkpoint;
class KvSnapshot;
class LargeBatch;

// Ordered, transactional key-value storage below the Store: RocksDB (rocksdb_engine.h) or memory
// (memory_engine.h, which models flush and crash). Two column families.
class KvEngine {
 public:
  enum class Family : std::uint8_t { kRev = 0, kMeta = 1 };
  struct Write {
    Family family;
    std::string key;
    std::string value;
    bool erase = false;
  };
  virtual ~KvEngine() = default;
  // Atomic, across families; ordered with other batches; lost in a crash unless flushed.
  // Never waits for the disk. Errors of this and of Flush: ResourceExhausted (no space: it may be
  // tried again); Internal or DataLoss: what is on disk is in doubt, and the process must not go on
  // writing there. Of this alone, Unavailable: it stalls until what came before is on disk. Nothing
  // was written; it is to be tried again soon.
  virtual Status Apply(std::span<const Write> batch) = 0;
  // As Apply, but it may wait for the disk in order to save memory. It sets `flushed` if success
  // means that the batch is durable. By default it copies the rows and calls Apply.
  virtual Status ApplyLarge(const LargeBatch& batch, bool& flushed);
  // As Apply, but it may leave the work to Drain, and replace `batch` by an old one whose memory
  // can be reused. The batch must neither erase nor change a row of kRev.
  virtual Status Enqueue(std::vector<Write>& batch) { return Apply(batch); }
  // Does the work that Enqueue has left so far, which changes no read's result. Errors: Apply's.
  // Any thread.
  virtual Status Drain() const { return OkStatus(); }
  // Whether Apply would answer that it stalls: to be asked before the batch is made once more.
  // Thread: Apply's.
  virtual bool Stalled() const = 0;
  virtual Status Get(Family family, std::string_view key,
                     std::string& value) const = 0;  // NotFound
  // Visits [begin, end) in order until `visit` returns false. Empty end: to the last key.
  virtual Status Scan(
      Family family, std::string_view begin, std::string_view end,
      const std::function<bool(std::string_view, std::string_view)>& visit) const = 0;
  // Scans kRev from `begin` for a caller that can fall back on Get. It may end early, rather than
  // wait or step through erased rows, and reports no error.
  virtual void ScanWhileCheap(
      std::string_view begin,
      const std::function<bool(std::string_view, std::string_view)>& visit) const {
    (void)Scan(Family::kRev, begin, "", visit);
  }
  // What is applied now. The engine must outlive it, and keeps the space of what is erased
  // meanwhile. Any thread.
  virtual std::unique_ptr<KvSnapshot> TakeSnapshot() const = 0;
  // Makes everything applied so far durable, all families atomically. After ResourceExhausted it
  // may still complete, once there is space. Any thread.
  virtual Status Flush() = 0;
  // The same, but returns DeadlineExceeded rather than wait for more than about a second.
  virtual Status TryFlush() { return Flush(); }
  // Gives the space of erased rows of kRev back to the system. The engine also does so by itself in
  // time. Slow; any thread.
  virtual Status Defragment() = 0;
  // Before the end: a Defragment that is under way, or comes later, fails soon, and so does what
  // waits for space on the disk. Any thread.
  virtual void StopCompacting() = 0;
  virtual std::uint64_t DiskBytes() const = 0;
  // Frees spare buffers, and cached blocks if no row was read since the last call. Thread: Apply's.
  virtual void ReleaseMemory() {}

  // --- Snapshots as files (checkpoint.h). Any thread.
  // Engines that return the same name open each other's checkpoints. Empty: it has none.
  virtual std::string FileFormat() const { return {}; }
  // Has at least what is applied now. May flush, and so be slow.
  virtual StatusOr<std::unique_ptr<Checkpoint>> TakeCheckpoint();
  // Reads all files that opening the engine has not checked. DataLoss if one is damaged.
  virtual Status VerifyChecksums() const { return OkStatus(); }
};

// KvSnapshot is what an engine held at one moment: whole batches, whatever was written since.
// Thread: any, one at a time.
class KvSnapshot {
 public:
  virtual ~KvSnapshot() = default;
  // As KvEngine::Scan.
  virtual Status Scan(
      KvEngine::Family family, std::string_view begin, std::string_view end,
      const std::function<bool(std::string_view, std::string_view)>& visit) const = 0;
};

}  // namespace coppice::mvcc
