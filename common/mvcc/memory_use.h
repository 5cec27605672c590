#pragma once

#include <cstdint>
#include <string>

#include "common/base/memory_plan.h"
#include "common/base/status.h"

// What a store takes of the process's memory, and what follows from that under a MemoryPlan
// (docs/internals/adr/0042-memory-limit.md). Pure.
namespace coppice::mvcc {

// Memory is always reserved for one request that deletes this many keys.
constexpr std::uint64_t kDeleteKeysReserved = 2'000'000;

// In bytes, with the allocator's rounding.
struct MemoryUse {
  std::uint64_t index = 0;            // keys, history, leases and the engine's block index
  std::uint64_t values = 0;           // values that can be evicted
  std::uint64_t keys = 0;             // the number of live keys
  std::uint64_t key_delete_cost = 0;  // the average

  MemoryDemand demand() const;
};

// The memory that evictable values may take. `fragmented_bytes` is what the allocator wastes now.
std::uint64_t RoomForValues(const MemoryPlan& plan, const MemoryUse& use,
                            std::uint64_t fragmented_bytes);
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
