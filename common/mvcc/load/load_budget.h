#pragma once

#include <cstddef>
#include <cstdint>

#include "common/mvcc/generation.h"
#include "common/mvcc/mutex.h"

namespace coppice::mvcc {

// KeyTally sums what loaded keys take in memory, apart from the trees' nodes.
struct KeyTally {
  Footprint footprint;
  Rank live;
  std::uint64_t keys = 0;  // deleted ones included
  std::uint64_t key_bytes = 0;
  std::uint64_t value_bytes = 0;  // HeldValues::bytes
  std::uint64_t leased_keys = 0;
  std::uint64_t leased_bytes = 0;  // of their records in the lease index

  void Add(const Record& newest, std::size_t value_min);
  void Update(const KeyTally& added, const KeyTally& removed);
};

// An amount of evictable values, by the measures of both limits.
struct ValueAmount {
  std::uint64_t bytes = 0;      // for ValueBudget
  std::uint64_t allocated = 0;  // for RoomForValues
};

// LoadBudget predicts the memory use of a generation from the keys that are loaded so far, before
// its trees exist. Thread: any, while the generation does not change.
class LoadBudget {
 public:
  LoadBudget(const GenerationImpl& generation, const StoreOptions& options)
      : generation_(generation), options_(options) {}

  void Update(const KeyTally& added, const KeyTally& removed);
  KeyTally tally() const;

  MemoryUse Least() const;  // with full leaves: a lower bound
  // With at least so many keys in a leaf. It errs on the high side.
  MemoryUse Expected(int leaf_keys_min) const;
  // The lowest BuildOptions::leaf_keys_min with which the index fits the memory plan.
  int LeafKeysMin() const;

  ValueAmount ValueLimit() const;
  ValueAmount ValuesBeyond(const ValueAmount& limit) const;

 private:
  MemoryUse Predict(const KeyTally& tally, double leaf_keys, std::uint64_t separator_bytes) const;

  const GenerationImpl& generation_;
  const StoreOptions& options_;
  mutable Mutex mutex_;
  KeyTally tally_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace coppice::mvcc
