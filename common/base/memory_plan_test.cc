#include "common/base/memory_plan.h"

#include <gtest/gtest.h>

namespace coppice {
namespace {

constexpr std::uint64_t kOneMiB = 1U << 20;

TEST(MemoryPlan, ALargeLimitGivesTheFullBuffers) {
  const MemoryPlan plan = PlanMemory({.limit = 10240 * kOneMiB});
  EXPECT_EQ(plan.buffer_bytes, 64 * kOneMiB);
  EXPECT_EQ(plan.block_cache_bytes, 32 * kOneMiB);
  EXPECT_EQ(plan.watch_bytes, 256 * kOneMiB);
  EXPECT_EQ(plan.client_bytes, 2560 * kOneMiB);
  EXPECT_EQ(plan.value_bytes, 4096 * kOneMiB);
  EXPECT_GT(plan.Spare({}), plan.value_bytes);
}

TEST(MemoryPlan, EveryLimitHoldsItsPartsAndSomeKeys) {
  for (std::uint64_t limit = kStoreMemoryMin; limit < (1ULL << 42); limit += limit / 7) {
    const MemoryPlan plan = PlanMemory({.limit = limit});
    EXPECT_LT(plan.store_bytes + plan.allocator_bytes + 7 * plan.buffer_bytes, limit);
    EXPECT_EQ(plan.client_reserve_bytes, plan.client_bytes);
    EXPECT_TRUE(plan.Fits({.index = limit / 5})) << limit;
    EXPECT_FALSE(plan.Fits({.index = limit / 3 * 2})) << limit;
  }
}

TEST(MemoryPlan, FlagsKeepTheirValuesAndLeaveRoomForTheIndex) {
  const MemoryPlan plan = PlanMemory({512 * kOneMiB, 4096 * kOneMiB, 1});
  EXPECT_EQ(plan.client_bytes, 4096 * kOneMiB);
  EXPECT_EQ(plan.value_bytes, 1U);
  EXPECT_TRUE(plan.Fits({.index = 100 * kOneMiB}));
}

TEST(MemoryPlan, ADeleteAndTheClientsShareOneReserve) {
  const MemoryPlan plan = PlanMemory({.limit = 512 * kOneMiB});
  EXPECT_EQ(plan.Spare({0, plan.client_bytes}), plan.Spare({}));
  EXPECT_EQ(plan.Spare({1, plan.client_bytes + 2}), plan.Spare({}) - 3);
}

TEST(MemoryPlan, LimitForIsTheLowestLimitThatFits) {
  for (std::uint64_t index = kOneMiB; index < (1ULL << 40); index *= 3) {
    const MemoryDemand demand{index, index / 2};
    const std::uint64_t limit = PlanMemory({.limit = kStoreMemoryMin}).LimitFor(demand);
    EXPECT_TRUE(PlanMemory({.limit = limit}).Fits(demand));
    EXPECT_FALSE(PlanMemory({.limit = limit - kOneMiB}).Fits(demand));
  }
}

TEST(MemoryPlan, TheDefaultPlanHasNoLimit) {
  EXPECT_TRUE(MemoryPlan().Fits({1ULL << 50, 1ULL << 50}));
}

TEST(MemoryPlan, CurrentFollowsTheLimitAndKeepsExplicitFlags) {
  const std::atomic<std::uint64_t> limit{256 * kOneMiB};
  MemoryPlan plan = PlanMemory({1024 * kOneMiB, 7, 9});
  EXPECT_EQ(plan.Current().buffer_bytes, 16 * kOneMiB);
  plan.live_limit = &limit;
  EXPECT_EQ(plan.Current().buffer_bytes, 4 * kOneMiB);
  EXPECT_EQ(plan.Current().client_bytes, 7U);
  EXPECT_EQ(plan.Current().value_bytes, 9U);
  EXPECT_FALSE(plan.Current().resizable());
}

}  // namespace
}  // namespace coppice
