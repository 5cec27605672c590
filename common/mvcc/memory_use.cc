#include "common/mvcc/memory_use.h"

#include <fmt/format.h>

#include <algorithm>

namespace coppice::mvcc {

MemoryDemand MemoryUse::demand() const {
  return {index, std::min(keys, kDeleteKeysReserved) * key_delete_cost};
}

std::uint64_t RoomForValues(const MemoryPlan& plan, const MemoryUse& use,
                            std::uint64_t fragmented_bytes) {
  // The other half of the allocator's part is for pages that it has not returned yet.
  const std::uint64_t excess =
      fragmented_bytes - std::min(fragmented_bytes, plan.allocator_bytes / 2);
  const std::uint64_t spare = plan.Spare(use.demand());
  // With no room at all, each write would send the clock hand around the whole index.
  return std::max(spare - std::min(spare, excess), plan.margin_bytes / 4);
}

bool DeleteFits(const MemoryPlan& plan, const MemoryUse& use, std::uint64_t keys) {
  const std::uint64_t deleted = std::min(keys, use.keys);
  // Values have yielded to the reserve, but not to more.
  const std::uint64_t values = deleted > kDeleteKeysReserved ? use.values : 0;
  return use.index + values + deleted * use.key_delete_cost <= plan.store_bytes;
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
      "{}. Raise the limit, or delete keys and compact; then run `alarm disarm`",
      use.keys, FormatMiB(plan.LimitFor(use.demand())), FormatMiB(plan.flags.limit));
}

std::string DescribeLearnerShortage(const MemoryPlan& plan, const MemoryUse& use) {
  return fmt::format(
      "out of memory: this learner needs a --memory-limit of at least {}, and has {}. Restart it "
      "with as much memory as the voters, or delete keys, compact and remove its data directory",
      FormatMiB(plan.LimitFor(use.demand())), FormatMiB(plan.flags.limit));
}

}  // namespace coppice::mvcc
