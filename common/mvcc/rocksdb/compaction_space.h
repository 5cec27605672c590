#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <map>
#include <mutex>
#include <string>
#include <string_view>
#include <thread>
#include <utility>
#include <vector>

#include "common/mvcc/rocksdb/disk_space.h"
#include "rocksdb/db.h"
#include "rocksdb/listener.h"

namespace coppice::mvcc {

// In the error of a compaction that was refused or abandoned.
constexpr std::string_view kNoRoomToCompact = "not enough disk space to rewrite SST files";
bool LacksRoom(const rocksdb::Status& status);

// CompactionSpace keeps RocksDB's compactions from filling the disk. One whose input would not fit
// a second time is refused, and one that runs out of space is abandoned. Both get a retryable I/O
// error, after which RocksDB stays writable and tries again a second later.
//
// A compaction is identified by its thread, so subcompactions must be off. Thread: any.
class CompactionSpace final : public rocksdb::EventListener {
 public:
  explicit CompactionSpace(FreeSpace free) : free_(std::move(free)) {}

  std::uint64_t FreeBytes() const { return free_(); }
  // Whether routine work may take `bytes` for a while.
  bool Spares(std::uint64_t bytes) const;
  // Whether an SST file may grow by `bytes` to `size`.
  bool Fits(std::uint64_t bytes, std::uint64_t size) const;
  // DB::CompactFiles, for which RocksDB calls no listener. The caller has checked the space.
  // Once `cancel` is set, its next write fails, and it returns Aborted.
  rocksdb::Status CompactFiles(rocksdb::DB& db, rocksdb::ColumnFamilyHandle& family,
                               const std::vector<std::string>& files, int level,
                               std::vector<std::string>* outputs = nullptr,
                               const std::atomic<bool>* cancel = nullptr);
  // Whether a compaction is running. It may stay true once the database is closing.
  bool Compacting() const;
  // Whether, since the last call, a compaction lacked space; and whether erasures were flushed.
  bool TakeStarved() { return starved_.exchange(false); }
  bool TakeErased() { return erased_.exchange(false); }
  // `hook` runs before each flush of rows, on its thread. Setting it waits for a running call.
  void SetBeforeFlush(std::function<void()> hook);

  // For the file system: the calling thread is about to create this SST file.
  enum class Output : std::uint8_t { kOfFlush, kAdmitted, kRefused };
  Output AddOutput(const std::string& path);
  // Removes the files of the calling thread's compaction, and returns the error that it must get.
  rocksdb::IOStatus Abandon();
  // Returns an error if the calling thread's compaction is canceled.
  rocksdb::IOStatus CheckCanceled() const;

  void OnCompactionBegin(rocksdb::DB* db, const rocksdb::CompactionJobInfo& info) override;
  void OnCompactionCompleted(rocksdb::DB* db, const rocksdb::CompactionJobInfo& info) override;
  void OnFlushBegin(rocksdb::DB* db, const rocksdb::FlushJobInfo& info) override;
  void OnFlushCompleted(rocksdb::DB* db, const rocksdb::FlushJobInfo& info) override;

 private:
  struct Job {
    bool admitted = false;
    std::vector<std::string> outputs;
    const std::atomic<bool>* cancel = nullptr;
  };
  void BeginJob(bool admitted, const std::atomic<bool>* cancel = nullptr);
  void EndJob();

  const FreeSpace free_;
  std::atomic<bool> starved_{false};
  std::atomic<bool> erased_{true};  // perhaps before the store was opened
  mutable std::mutex mutex_;        // protects jobs_
  std::map<std::thread::id, Job> jobs_;
  std::mutex hook_mutex_;
  std::function<void()> before_flush_;
};

}  // namespace coppice::mvcc
