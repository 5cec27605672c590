#pragma once

#include <cstddef>

#include "common/base/ids.h"
#include "common/base/status.h"
#include "common/mvcc/effort.h"

namespace coppice::mvcc {

class Hasher;
class StoreState;

// Upkeep flushes a store, and frees the disk space and memory that it no longer needs. None of this
// changes what a read returns. The store's owner decides when each step runs.
class Upkeep {
 public:
  Upkeep(StoreState& state, Hasher& hasher) : state_(state), hasher_(hasher) {}
  Upkeep(const Upkeep&) = delete;
  Upkeep& operator=(const Upkeep&) = delete;

  // --- Any thread.
  // Asks the engine to flush what is applied now. Slow.
  Status Flush();
  Index flushed() const;
  std::size_t unflushed_bytes() const;
  // Gives the space of erased rows back to the system (KvEngine::Defragment). Slow.
  Status Defragment();
  // A compaction's rows are not erased until its hash is computed, which reads every row, or
  // skipped.
  bool HasUnhashedCompactions() const;
  void HashCompactions(Effort* effort);
  void SkipCompactionHashes();
  bool Erased() const;             // no row is left that a compaction has released
  Revision ErasedThrough() const;  // the newest compaction of which that is true

  // --- The writer (store.h).
  // One bounded slice of garbage collection after a Compact (about half a millisecond of CPU time).
  // True if there is more to do at once. False: nothing is left, or it has to wait for readers or
  // the disk; call it again in some later turn.
  bool CollectGarbage();
  // One bounded slice of keeping the newest values within their budget, as many as were written
  // since the last: to be called in every turn. True if there is more to do at once.
  bool TrimValues();
  // Shrinks the ring of recent events to `bytes_max`. It grows again with the next writes.
  void TrimEvents(std::size_t bytes_max);

 private:
  friend class StoreImpl;
  void NoteWritten(std::size_t rows) { rows_written_ += rows; }

  StoreState& state_;
  Hasher& hasher_;
  std::size_t rows_written_ = 0;  // since the last TrimValues
};

}  // namespace coppice::mvcc
