#include "common/mvcc/memory_use.h"

#include <fmt/format.h>

#include <algorithm>

namespace coppice::mvcc {

std::uint64_t MemoryUse::reserved_keys() const {
  if (key_delete_cost == 0) return std::min(keys, kOldDeleteKeysReserved);
  // A lease's expiry can be neither refused nor split.
  return std::min(
      keys, std::max(leased_keys, kOldDeleteKeysReserved * old_key_delete_cost / key_delete_cost));
}

std::uint64_t RoomForRows(const MemoryPlan& plan, const MemoryUse& use, std::uint64_t keys) {
  const std::uint64_t held = use.index + use.values + keys * use.key_delete_cost;
  return plan.store_bytes - std::min(plan.store_bytes, held);
}

std::uint64_t DiskForDelete(const MemoryPlan& plan, const MemoryUse& use) {
  const std::uint64_t keys = use.reserved_keys();
  const std::uint64_t bytes = keys * use.tombstone_size;
  // The margin is for the writes that precede the alarm.
  const bool fits =
      BufferedRowBytes(keys, bytes) + plan.margin_bytes <= RoomForRows(plan, use, keys);
  return fits ? 0 : StoredRowBytes(keys, bytes);
}

std::uint64_t RoomForValues(const MemoryPlan& plan, const MemoryUse& use,
                            std::uint64_t fragmented_bytes, std::uint64_t watch_bytes) {
  // The other half of the allocator's part is for pages that it has not returned yet.
  const std::uint64_t excess =
      watch_bytes + fragmented_bytes - std::min(fragmented_bytes, plan.allocator_bytes / 2);
  const std::uint64_t spare = plan.Spare(use.demand());
  // With no room at all, each write would send the clock hand around the whole index.
  return std::max(spare - std::min(spare, excess), plan.margin_bytes / 4);
}

std::uint64_t DeletableKeys(const MemoryPlan& plan, const MemoryUse& use) {
  const std::uint64_t cost = use.key_delete_cost;
  if (cost == 0) return UINT64_MAX;
  const auto keys_beside = [&](std::uint64_t held) {
    // The margin is granted on top, in case the writes before the alarm have used it all, and so
    // that a store which is far too large can still shrink.
    const std::uint64_t room = plan.store_bytes - std::min(plan.store_bytes, held);
    return room / cost + plan.margin_bytes / cost + 1;
  };
  // Values have yielded to the reserve, but not to more.
  const std::uint64_t keys = std::max(std::min(keys_beside(use.index), use.reserved_keys()),
                                      keys_beside(use.index + use.values));
  return keys >= use.keys ? UINT64_MAX : keys;
}

bool MayGrow(const MemoryPlan& plan, const MemoryUse& use) {
  return use.index + plan.client_reserve_bytes <= plan.store_bytes;
}

bool MayLoad(const MemoryPlan& plan, const MemoryUse& use) {
  return use.index + plan.client_reserve_bytes / 2 <= plan.store_bytes;
}

std::string DescribeVoterShortage(const MemoryPlan& plan, const MemoryUse& use) {
  return fmt::format(
      "out of memory: {} keys and their history need a --memory-limit of {}, and this voter has "
      "{}. Raise the limit, or delete keys and compact",
      use.keys, FormatMiB(plan.LimitFor(use.demand())), FormatMiB(plan.flags.limit));
}

std::string DescribeLearnerShortage(const MemoryPlan& plan, const MemoryUse& use) {
  return fmt::format(
      "out of memory: this learner needs a --memory-limit of at least {}, and has {}. Give it "
      "that limit, or the voters' if that is higher",
      FormatMiB(plan.LimitFor(use.demand())), FormatMiB(plan.flags.limit));
}

}  // namespace coppice::mvcc
