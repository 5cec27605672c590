#pragma once

#include <algorithm>
#include <cstddef>
#include <span>

#include "common/base/entry.h"
#include "common/base/status.h"
#include "common/node/snapshot/snapshot_writer.h"
#include "common/state/machine.h"

namespace coppice::node {

// Applies `entries`, which continue a store that serves nobody yet, within its memory limit. It
// blocks, and computes no compaction hashes. Thread: the store's writer.
inline Status ReplayEntries(std::span<const EntryPtr> entries, state::Machine& machine) {
  constexpr std::size_t kRowsMax = 4096;
  mvcc::Store& store = machine.store();
  while (!entries.empty()) {
    const auto next = entries.first(std::min(entries.size(), kRowsMax));
    const mvcc::ApplyInput input{.entries = next.first(state::Machine::BatchSize(next)),
                                 .wanted_last = Index(0),
                                 .rows_max = kRowsMax,
                                 .keeps_memory_limit = true};
    state::Machine::Output out;
    COPPICE_RETURN_IF_ERROR(RetryStalls(*store.engine(), [&] {
      store.upkeep().SkipCompactionHashes();
      while (store.upkeep().TrimValues() || store.upkeep().CollectGarbage()) {
      }
      return machine.Apply(input, out);
    }));
    machine.Took(out);
    entries = entries.subspan(out.store.applied + 1 - entries.front()->index());
  }
  return OkStatus();
}

}  // namespace coppice::node
