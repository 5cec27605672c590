#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "common/mvcc/apply.h"
#include "common/mvcc/erasure_queue.h"
#include "common/mvcc/index/btree.h"
#include "common/mvcc/lease_index.h"
#include "common/mvcc/mutex.h"
#include "common/mvcc/ring.h"
#include "common/mvcc/store.h"
#include "common/mvcc/values.h"

namespace coppice::mvcc {

// How far garbage collection has come (sweep.h).
struct Sweep {
  Revision revision = -1;          // of the compaction that it works for
  std::atomic<Revision> done{-1};  // the last one that it finished
  bool in_index = false;           // the first phase, in which keys below `key` are done
  std::string key;
  std::size_t collected = 0;   // versions of `key` that are in `released`, and still in the index
  ErasureQueue released;       // rows that the second phase erases
  std::vector<RowId> erasing;  // taken from `released`, and not yet accepted by the engine
};

// GenerationImpl is what a store holds from one Install to the next: the engine, the index over
// it, recent events, and how far each of them is. Every published view shares it.
// Thread: `ring`, Flush and the atomics by any, `engine` and `deletes` as they say. The rest is for
// the store's writer, and before Install for whoever prepares the generation.
struct GenerationImpl final : Generation {
  // Reads all rows. Of the values it keeps as many as their budget allows. Errors: Store::Open's.
  static StatusOr<std::unique_ptr<GenerationImpl>> Load(std::unique_ptr<KvEngine> from,
                                                        const StoreOptions& options,
                                                        LoadProgress* progress = nullptr);
  GenerationImpl(std::unique_ptr<KvEngine> from, const StoreOptions& options)
      : engine(std::move(from)),
        tree(nodes, options.values.value_min),
        ring(options.ring_bytes),
        deletes(options.delete_table_bytes) {}

  MemoryUse Memory() const;  // as of the trees' last Commit or Settle
  // The same if the trees had these sizes, and the lease index had `unattached` more keys.
  MemoryUse MemoryWith(const Footprint& of_keys, const Footprint& of_leases, const Rank& total,
                       std::uint64_t unattached) const;
  // The configured budget, or less if `use` leaves less.
  ValueBudget BudgetOfValues(const StoreOptions& options, const MemoryUse& use) const;

  // `behind`: through KvEngine::Enqueue.
  Status Write(std::vector<KvEngine::Write>& writes, bool behind = false);
  Status Write(const LargeBatch& batch);
  // `applied` is written. Marks it flushed.
  Status Flush(Index applied, Status (KvEngine::*flush)() = &KvEngine::Flush);
  Status ScanMeta(std::string_view prefix,
                  const std::function<void(std::string_view, std::string_view)>& visit) const;

  const std::unique_ptr<KvEngine> engine;
  const std::shared_ptr<NodePool> nodes = std::make_shared<NodePool>();
  Tree tree;
  LeaseIndex leases{nodes};
  EventRing ring;
  DeleteTable deletes;
  AppliedState state;
  Sweep sweep;
  ClockHand hand;
  std::atomic<std::uint64_t> flushed{0};
  std::atomic<std::size_t> unflushed_bytes{0};
  std::atomic<std::uint64_t> history_bytes{0};  // Store::HistoryBytes
};

// Retired keeps the generations that nobody uses any more until somebody has the time to destroy
// them. Thread: any. The generations may outlive it.
class Retired {
 public:
  // The generation as its users share it. The last of them to let go puts it here.
  std::shared_ptr<GenerationImpl> Share(std::unique_ptr<GenerationImpl> generation) const;
  std::unique_ptr<Generation> Take() const;  // null: there is none

 private:
  struct List {
    Mutex mutex;
    std::vector<std::unique_ptr<Generation>> generations ABSL_GUARDED_BY(mutex);
    std::atomic<bool> any{false};  // so that who asks often needs no lock
  };
  const std::shared_ptr<List> list_ = std::make_shared<List>();
};

// FailedPrecondition unless `engine` has a store in a format that this release reads. An empty
// engine becomes a new store.
Status CheckFormat(KvEngine& engine);

}  // namespace coppice::mvcc
