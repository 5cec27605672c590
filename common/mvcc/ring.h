#pragma once

#include <cstddef>
#include <deque>
#include <vector>

#include "common/mvcc/mutex.h"
#include "common/mvcc/store.h"

namespace coppice::mvcc {

// The most recent event batches, bounded in bytes, one per revision without a gap.
// Thread: Push, FreeEvicted and Trim by the writer, From by any; the lock is held to copy pointers
// only.
class EventRing {
 public:
  static constexpr std::size_t kEvictedBytesMax = 1U << 20;

  explicit EventRing(std::size_t bytes_max) : bytes_max_(bytes_max) {}
  void set_bytes_max(std::size_t bytes_max) { bytes_max_ = bytes_max; }  // from the next Push on

  // Up to kEvictedBytesMax of the batches that it evicts stay allocated until the next Push or
  // Trim.
  void Push(const std::vector<EventBatchPtr>& batches);
  // Frees up to `count` of those. Called before as many commands, it lets the allocator reuse that
  // memory at once. Hundreds at a time would overflow its thread cache.
  void FreeEvicted(std::size_t count);
  // Drops the oldest batches, even the last one, until at most `bytes_max` are left.
  void Trim(std::size_t bytes_max);
  // See Store::EventsFrom.
  bool From(Revision from, std::size_t max, std::vector<EventBatchPtr>& out) const;
  Revision First() const;  // the oldest revision it reaches back to
  // Says which revision comes next while the ring is empty.
  void Reset(Revision next);

 private:
  std::size_t bytes_max_;               // Thread: the writer
  std::vector<EventBatchPtr> evicted_;  // Thread: the writer
  mutable Mutex mutex_;
  std::deque<EventBatchPtr> batches_ ABSL_GUARDED_BY(mutex_);
  std::size_t bytes_ ABSL_GUARDED_BY(mutex_) = 0;
  Revision next_ ABSL_GUARDED_BY(mutex_) = 0;
};

}  // namespace coppice::mvcc
