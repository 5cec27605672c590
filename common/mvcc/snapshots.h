#pragma once

#include <atomic>
#include <cstdint>
#include <memory>

#include "common/base/status.h"
#include "common/mvcc/kv_engine.h"

namespace coppice::mvcc {

class Hasher;
class Store;
class StoreState;

// Generation is all that a Store holds from one Install to the next: an engine and the index over
// it. Opaque. To destroy one takes long: it frees the index and closes the engine.
class Generation {
 public:
  virtual ~Generation() = default;
};

// LoadProgress lets another thread follow or cancel Snapshots::Prepare.
struct LoadProgress {
  std::atomic<std::uint64_t> bytes{0};  // of the rows read so far, as Store::HistoryBytes counts
  std::atomic<bool> canceled{false};
};

// Snapshots replaces the whole state of a store, for a node that is too far behind its log.
// Thread: Install is the writer's (store.h); the rest any.
class Snapshots {
 public:
  Snapshots(StoreState& state, Hasher& hasher) : state_(state), hasher_(hasher) {}
  Snapshots(const Snapshots&) = delete;
  Snapshots& operator=(const Snapshots&) = delete;

  // Reads all of `engine`, which must be flushed, and builds the index: about a second for a
  // million keys. Errors: the engine's; DataLoss if it is damaged; FailedPrecondition if it is in a
  // format that this release does not know; kIndexTooLarge if its index does not fit in memory
  // beside the current one; Cancelled soon after `progress` is canceled.
  StatusOr<std::unique_ptr<Generation>> Prepare(std::unique_ptr<KvEngine> engine,
                                                LoadProgress* progress = nullptr) const;

  // Returns a private store over a prepared generation, to apply log entries before Install. It
  // gets the memory that this store leaves, and stops at that limit. It keeps few events and no
  // compaction hashes. The caller is its writer, and so must run its upkeep() too.
  std::unique_ptr<Store> Stage(std::unique_ptr<Generation> prepared) const;
  // Destroys a store that Stage returned, and gives its generation back without flushing it. No
  // view, cursor or engine() pointer of that store may remain.
  std::unique_ptr<Generation> Unstage(std::unique_ptr<Store> staged) const;

  // Replaces all that the store holds by what a Prepare of this store made, and publishes a view of
  // it, within microseconds. `next` must be a state of the same log, at the applied index of this
  // store or later: else FailedPrecondition, and nothing changes.
  // - Views, pins and cursors from before go on reading what was replaced, and keep it whole. A
  //   cursor that let go of its view goes on in the new state.
  // - What happened in between comes in no ApplyOutput: who follows the events is told the new
  //   revision. EventsFrom begins after it, ScanHistory has what is older and not compacted.
  // - Alarms and meta rows are the new ones: who keeps something made of them reads them again.
  // - A Flush that is under way ends soon and marks nothing flushed; a Defragment begins anew.
  Status Install(std::unique_ptr<Generation> next);
  // A generation that Install replaced or refused, once nobody uses it any more; null if there is
  // none. Destroy it on a thread that may take long. Ask in every turn after an Install: what
  // nobody takes stays in memory, and its files open, until the store is destroyed. Any thread.
  std::unique_ptr<Generation> TakeRetired();

 private:
  StoreState& state_;
  Hasher& hasher_;
};

}  // namespace coppice::mvcc
