#include "common/base/memory_plan.h"

#include <algorithm>

namespace coppice {
namespace {

constexpr std::uint64_t kPlanMiB = 1U << 20;
constexpr std::uint64_t kProgramBytes = 32 * kPlanMiB;  // code, stacks and fixed tables
// Two memtables, the block cache and RocksDB's background work take three. Entries and events take
// four, because small ones cost about twice their payload.
constexpr std::uint64_t kBuffersPerStore = 7;

std::uint64_t LeftOf(std::uint64_t whole, std::uint64_t part) {
  return whole - std::min(whole, part);
}

}  // namespace

MemoryPlan PlanMemory(const MemoryFlags& flags) {
  const std::uint64_t limit = flags.limit;
  MemoryPlan plan;
  plan.flags = flags;
  plan.client_bytes = flags.client_budget != 0 ? flags.client_budget : limit / 4;
  plan.value_bytes = flags.value_cache != 0 ? flags.value_cache : limit / 5 * 2;
  plan.watch_bytes = std::min<std::uint64_t>(plan.watch_bytes, limit / 4);
  plan.buffer_bytes = std::clamp<std::uint64_t>(limit / 64, 2 * kPlanMiB, plan.buffer_bytes);
  plan.block_cache_bytes = plan.buffer_bytes / 2;
  plan.allocator_bytes = limit / 10;
  plan.store_bytes =
      LeftOf(limit, kProgramBytes + kBuffersPerStore * plan.buffer_bytes + plan.allocator_bytes);
  // A budget that is set too high must not leave the index without room.
  plan.client_reserve_bytes = std::min<std::uint64_t>(plan.client_bytes, plan.store_bytes / 2);
  plan.margin_bytes = 2 * plan.buffer_bytes;
  return plan;
}

MemoryPlan MemoryPlan::Current() const {
  if (!resizable()) return *this;
  return PlanMemory({current_limit(), flags.client_budget, flags.value_cache});
}

std::uint64_t MemoryPlan::Spare(const MemoryDemand& demand) const {
  return LeftOf(store_bytes, demand.index + std::max(client_reserve_bytes, demand.deletion));
}

std::uint64_t MemoryPlan::LimitFor(const MemoryDemand& demand) const {
  std::uint64_t too_low_mib = 0;
  std::uint64_t enough_mib = std::uint64_t{1} << 32;
  while (enough_mib - too_low_mib > 1) {
    const std::uint64_t mib = (too_low_mib + enough_mib) / 2;
    const bool fits =
        PlanMemory({mib * kPlanMiB, flags.client_budget, flags.value_cache}).Fits(demand);
    (fits ? enough_mib : too_low_mib) = mib;
  }
  return enough_mib * kPlanMiB;
}

std::string FormatMiB(std::uint64_t bytes) {
  return std::to_string(bytes / kPlanMiB + (bytes % kPlanMiB != 0 ? 1 : 0)) + "MiB";
}

}  // namespace coppice
