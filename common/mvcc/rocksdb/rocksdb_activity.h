#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <mutex>

#include "common/mvcc/engine_figures.h"
#include "rocksdb/listener.h"

namespace coppice::mvcc {

// ActivityListener collects what RocksDB's background threads do until Take hands it out.
// Thread: any.
class ActivityListener final : public rocksdb::EventListener {
 public:
  static constexpr std::size_t kSyncsMax = 1024;  // further ones are dropped until the next Take

  void RowsErased(std::uint64_t rows) { rows_erased_.fetch_add(rows, std::memory_order_relaxed); }
  EngineFigures::Activity Take();

  void OnFlushCompleted(rocksdb::DB* db, const rocksdb::FlushJobInfo& info) override;
  void OnTableFileCreated(const rocksdb::TableFileCreationInfo& info) override;
  bool ShouldBeNotifiedOnFileIO() override { return true; }
  void OnFileSyncFinish(const rocksdb::FileOperationInfo& info) override;

 private:
  std::atomic<std::uint64_t> rows_erased_{0};  // counted by an event loop, which takes no lock
  std::mutex mutex_;                           // protects activity_
  EngineFigures::Activity activity_;
};

}  // namespace coppice::mvcc
