#pragma once

#include <cstdint>
#include <string>

#include "common/base/memory_plan.h"
#include "common/base/status.h"

// What a store takes of the process's memory, and what follows from that under a MemoryPlan
// (docs/internals/adr/0042-memory-limit.md). Pure.
namespace coppice::mvcc {

// The reserve for deletes is limited to this many times MemoryUse::old_key_delete_cost, unless
// leased keys need more. With a higher limit, stored data might no longer fit after an upgrade.
constexpr std::uint64_t kOldDeleteKeysReserved = 2'000'000;

// In bytes, with the allocator's rounding.
struct MemoryUse {
  std::uint64_t index = 0;        // keys, history, leases and the engine's block index
  std::uint64_t values = 0;       // values that can be evicted
  std::uint64_t keys = 0;         // the number of live keys
  std::uint64_t leased_keys = 0;  // of those
  // Averages for one key:
  std::uint64_t key_delete_cost = 0;
  std::uint64_t old_key_delete_cost = 0;  // only limits the reserve
  std::uint64_t tombstone_size = 0;

  std::uint64_t reserved_keys() const;  // that one command can delete while the store fits
  MemoryDemand demand() const { return {index, reserved_keys() * key_delete_cost}; }
};

// The most that rows take in an SST file or a write batch, given the encoded size of their records.
constexpr std::uint64_t StoredRowBytes(std::uint64_t rows, std::uint64_t record_bytes) {
  return record_bytes + 28 * rows;
}
// What they take in a write batch and in the memtable together.
constexpr std::uint64_t BufferedRowBytes(std::uint64_t rows, std::uint64_t record_bytes) {
  return 2 * StoredRowBytes(rows, record_bytes);
}
// The memory that is left for the rows of a command that deletes `keys`.
std::uint64_t RoomForRows(const MemoryPlan& plan, const MemoryUse& use, std::uint64_t keys);
// The free disk space without which the reserved delete cannot be applied: 0 if its rows fit in
// memory.
std::uint64_t DiskForDelete(const MemoryPlan& plan, const MemoryUse& use);

// The memory that evictable values may take. `fragmented_bytes` is what the allocator wastes now,
// and `watch_bytes` what watches take.
std::uint64_t RoomForValues(const MemoryPlan& plan, const MemoryUse& use,
                            std::uint64_t fragmented_bytes, std::uint64_t watch_bytes = 0);
// How many keys one command can delete: at least one, and UINT64_MAX if it can delete all.
std::uint64_t DeletableKeys(const MemoryPlan& plan, const MemoryUse& use);
// Whether a learner may apply a command that adds data. With equal limits, the voters raise
// NOSPACE first.
bool MayGrow(const MemoryPlan& plan, const MemoryUse& use);
// Whether a store with this index can be opened. True of every store that grew while MayGrow.
bool MayLoad(const MemoryPlan& plan, const MemoryUse& use);

// One line for operators, with the figures and the remedy.
std::string DescribeVoterShortage(const MemoryPlan& plan, const MemoryUse& use);
std::string DescribeLearnerShortage(const MemoryPlan& plan, const MemoryUse& use);

// Store::Open and Snapshots::Prepare return this code if the rows are intact but their index does
// not fit.
constexpr StatusCode kIndexTooLarge = StatusCode::kOutOfRange;

}  // namespace coppice::mvcc
