#include "common/mvcc/rocksdb/rocksdb_activity.h"

#include <chrono>
#include <utility>

namespace coppice::mvcc {

EngineFigures::Activity ActivityListener::Take() {
  const std::lock_guard lock(mutex_);
  activity_.rows_erased = rows_erased_.exchange(0, std::memory_order_relaxed);
  return std::exchange(activity_, {});
}

void ActivityListener::OnFlushCompleted(rocksdb::DB* /*db*/, const rocksdb::FlushJobInfo& info) {
  const std::lock_guard lock(mutex_);
  activity_.flushed_bytes += info.table_properties.data_size;
}

// OnCompactionCompleted would miss DB::CompactFiles.
void ActivityListener::OnTableFileCreated(const rocksdb::TableFileCreationInfo& info) {
  if (info.reason != rocksdb::TableFileCreationReason::kCompaction || !info.status.ok()) return;
  const std::lock_guard lock(mutex_);
  activity_.compacted_bytes += info.file_size;
}

void ActivityListener::OnFileSyncFinish(const rocksdb::FileOperationInfo& info) {
  const std::lock_guard lock(mutex_);
  if (activity_.syncs.size() == kSyncsMax) return;
  activity_.syncs.push_back(
      std::chrono::duration_cast<std::chrono::microseconds>(info.duration).count());
}

}  // namespace coppice::mvcc
