#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <optional>

#include "common/base/ids.h"
#include "common/mvcc/mutex.h"

namespace coppice::mvcc {

// HashMemory remembers the most recent compactions and the hash of the history that each of them
// released. A hash is pending until a worker thread has computed it. Garbage collection must not
// pass the `previous` revision of a pending one. Nothing here survives a restart, as in etcd.
// Thread: any.
class HashMemory {
 public:
  struct Compaction {
    Revision revision = 0;
    Revision previous = 0;                // the compact revision before; 0: none
    std::optional<std::uint32_t> hash{};  // none: pending
    std::uint32_t etcd_hash = 0;          // see HashOp::as_etcd
  };

  explicit HashMemory(std::size_t capacity) : capacity_(capacity) {}

  // Adds a newer compaction, and forgets the oldest if there are too many.
  void Add(const Compaction& compaction);
  std::optional<Compaction> Find(Revision revision) const;
  std::optional<Compaction> OldestPending() const;
  bool HasPending() const { return has_pending_.load(); }
  // Has no effect unless that hash is still pending. Otherwise garbage collection may have run
  // while `hash` was computed.
  void Complete(Revision revision, std::uint32_t hash, std::uint32_t etcd_hash);
  void DropPending();

 private:
  void UpdatePending() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  const std::size_t capacity_;
  std::atomic<bool> has_pending_{false};  // read in every turn, so it takes no lock
  mutable Mutex mutex_;
  std::deque<Compaction> compactions_ ABSL_GUARDED_BY(mutex_);  // oldest first
};

}  // namespace coppice::mvcc
