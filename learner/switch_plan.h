#pragma once

#include <cstdint>

namespace coppice::learner {

// Free space for a store's flushes and its reserve.
constexpr std::uint64_t kSpareDiskBytes = 128U << 20;

struct SwitchInput {
  bool has_keys = false;  // the current store, also in its history
  std::uint64_t store_bytes = 0;
  std::uint64_t free_bytes = 0;
  bool has_kept_stores = false;
  bool may_delete = false;  // --delete-kept-stores-when-full

  // The new cluster's size is unknown, but it is often a restore of the old one.
  std::uint64_t needed_bytes() const { return store_bytes + kSpareDiskBytes; }
};

// Only the first two let the learner switch now.
enum class SwitchPlan : std::uint8_t { kKeep, kDiscard, kDeleteOldest, kWait };

// Decides what a learner does with its store before it follows another cluster. Pure.
inline SwitchPlan PlanSwitch(const SwitchInput& input) {
  if (!input.has_keys) return SwitchPlan::kDiscard;
  if (input.free_bytes >= input.needed_bytes()) return SwitchPlan::kKeep;
  if (!input.may_delete) return SwitchPlan::kWait;
  return input.has_kept_stores ? SwitchPlan::kDeleteOldest : SwitchPlan::kDiscard;
}

}  // namespace coppice::learner
