#include "common/mvcc/upkeep.h"

#include <algorithm>
#include <utility>

#include "common/mvcc/hash.h"
#include "common/mvcc/store_state.h"
#include "common/mvcc/sweep.h"

namespace coppice::mvcc {

Status Upkeep::Flush() {
  Index applied;
  std::shared_ptr<GenerationImpl> flushed;
  {
    const ViewTable::Guest guest = state_.Visit();
    applied = guest.view().applied;
    flushed = guest.view().generation;
  }
  const Status status = flushed->Flush(applied);
  // What was installed meanwhile has all of it, on disk.
  return flushed == state_.Newest() ? status : OkStatus();
}

Index Upkeep::flushed() const {
  return Index(state_.Visit().view().generation->flushed.load());
}

std::size_t Upkeep::unflushed_bytes() const {
  return state_.Visit().view().generation->unflushed_bytes.load();
}

Status Upkeep::Defragment() {
  std::shared_ptr<GenerationImpl> done;
  Status status;
  while (done != state_.Newest()) {
    done = state_.Newest();
    status = done->engine->Defragment();
  }
  return status;
}

bool Upkeep::HasUnhashedCompactions() const {
  return hasher_.memory().HasPending();
}

void Upkeep::HashCompactions(Effort* effort) {
  hasher_.HashCompactions(effort);
}

void Upkeep::SkipCompactionHashes() {
  hasher_.memory().DropPending();
}

// A sweep removes what no read can ask for any more, a slice at a time: first from the index, then
// from the engine, oldest row first. It begins when no reader holds a view from before the
// compaction. The erasures follow the compact revision in the engine's order, and a tombstone goes
// after the versions that it hides. So a crash loses no history that the compact revision promises,
// and brings back no deleted key.
bool Upkeep::CollectGarbage() {
  constexpr std::size_t kFreedMax = 8192;  // parts of the index, and as many events
  // What a large batch left. Until it is gone its views hold a sweep up.
  const bool more_garbage = state_.views().Reclaim(kFreedMax);
  if (state_.discarded().Free(kFreedMax) || more_garbage) return true;
  GenerationImpl& current = state_.current();
  Sweep& sweep = current.sweep;
  const auto unhashed = hasher_.memory().OldestPending();
  const Revision compact = unhashed ? unhashed->previous : current.state.compact_revision;
  if (sweep.done >= compact || current.engine->Stalled()) return false;
  if (sweep.revision <= sweep.done) {
    if (state_.views().oldest().compact_revision < compact) return false;
    sweep.revision = compact;
    sweep.in_index = true;
  }
  if (sweep.in_index && SweepIndex(current)) {
    Garbage garbage;
    current.tree.Commit(garbage);
    state_.Publish(std::move(garbage));
  }
  if (sweep.in_index) return true;
  if (!StoreDeleteTable(current).ok() || !EraseReleased(current).ok()) return false;
  if (!sweep.released.empty()) return true;
  const StatusOr<bool> erased_stamps = EraseReleasedStamps(current);
  if (!erased_stamps.ok()) return false;
  if (!*erased_stamps) sweep.done = sweep.revision;
  return sweep.done < compact;
}

bool Upkeep::Erased() const {
  const ViewTable::Guest guest = state_.Visit();
  return std::max<Revision>(guest.view().generation->sweep.done, 0) >=
         guest.view().compact_revision;
}

Revision Upkeep::ErasedThrough() const {
  return state_.Visit().view().generation->sweep.done;
}

// The work follows what was written, so that a budget holds whatever comes; a key that is passed
// takes some 15 ns.
bool Upkeep::TrimValues() {
  constexpr std::size_t kSteps = 2048;
  constexpr std::size_t kStepsOfRow = 64;
  constexpr std::size_t kRowsMax = 512;
  GenerationImpl& current = state_.current();
  // The rest of what a long command has written is for later calls.
  const std::size_t rows = std::min(rows_written_, kRowsMax);
  rows_written_ -= rows;
  const std::size_t steps = kSteps + kStepsOfRow * rows;
  bool changed = TakeBack(current.tree, state_.recalls().Take());
  const ValueBudget budget = current.BudgetOfValues(state_.Sized(), state_.memory());
  changed = current.hand.Advance(current.tree, budget, steps) || changed;
  if (changed) {
    Garbage garbage;
    current.tree.Commit(garbage);
    state_.Publish(std::move(garbage));
  }
  return current.tree.held().bytes > budget.bytes;
}

void Upkeep::TrimEvents(std::size_t bytes_max) {
  state_.current().ring.Trim(bytes_max);
}

}  // namespace coppice::mvcc
