#pragma once

#include <span>

#include "common/mvcc/hash_memory.h"
#include "common/mvcc/store_state.h"

namespace coppice::mvcc {

// Hasher computes etcd's HashKV of a store's history, and owns the hashes of recent compactions.
// Thread: NoteCompactions is the writer's; the rest any.
class Hasher {
 public:
  explicit Hasher(const StoreState& store)
      : store_(store), hashes_(store.options().compaction_hashes) {}

  // Marks the hashes of these compactions pending. `previous`: the compact revision before them.
  void NoteCompactions(std::span<const Revision> revisions, Revision previous);
  // Computes the pending hashes.
  void HashCompactions(Effort* effort);
  // See Store::HashKv.
  Error HashKv(const HashOp& op, Effort* effort, HistoryHash& out) const;
  HashMemory& memory() { return hashes_; }

 private:
  Error HashCompaction(const HashMemory::Compaction& compaction, Effort* effort) const;

  const StoreState& store_;
  mutable HashMemory hashes_;
};

}  // namespace coppice::mvcc
