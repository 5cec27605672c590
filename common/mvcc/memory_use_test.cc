#include "common/mvcc/memory_use.h"

#include <gtest/gtest.h>

#include <memory>
#include <string>
#include <vector>

#include "common/mvcc/footprint.h"
#include "common/mvcc/testing/harness.h"

namespace coppice::mvcc::testing {
namespace {

constexpr std::uint64_t kSmallStoreBytes = 1U << 20;

StoreOptions WithSmallMemory(bool stops) {
  StoreOptions options;
  options.memory.flags.limit = kStoreMemoryMin;
  options.memory.store_bytes = kSmallStoreBytes;
  options.stops_at_memory_limit = stops;
  return options;
}

void PutNumbered(Harness& store, const std::string& prefix, int count, std::size_t value_size) {
  std::vector<Command> commands;
  commands.reserve(static_cast<std::size_t>(count));
  for (int i = 0; i < count; ++i) {
    commands.push_back(MakePut(prefix + std::to_string(i), std::string(value_size, 'v')));
  }
  store.Apply(std::move(commands));
}

Status TryApply(Harness& store, const Command& command) {
  const Index next = store.View().applied + 1;
  store.store().Quiesce(0, true);
  const std::vector<EntryPtr> entries{
      Entry::Make(Term(1), next, RecordKind::kCommand, EncodeCommand(command))};
  ApplyOutput out;
  return store.store().Apply({.entries = entries}, out);
}

TEST(MemoryUse, AllocationsAreRoundedToSizeClasses) {
  EXPECT_EQ(AllocatedSize(17), 32U);
  EXPECT_EQ(AllocatedSize(128), 128U);
  EXPECT_EQ(AllocatedSize(129), 160U);
  EXPECT_EQ(AllocatedSize(4097), 5120U);
}

TEST(MemoryUse, CountsKeysHistoryAndLeasesUntilTheyAreGone) {
  Harness store(std::make_unique<MemoryPlace>());
  const MemoryUse empty = store.store().Memory();
  PutNumbered(store, "key", 2000, 200);
  const MemoryUse keys = store.store().Memory();
  EXPECT_GT(keys.index, empty.index + 2000 * (sizeof(Record) + sizeof(void*)));
  EXPECT_GE(keys.values, 2000U * 180);
  store.FailNextApply();
  PutNumbered(store, "key", 2000, 200);
  const MemoryUse history = store.store().Memory();
  EXPECT_GT(history.index, keys.index + 2000 * sizeof(RowId));
  store.Apply(LeaseGrantOp{.id = 7, .ttl = 100});
  EXPECT_GT(store.store().Memory().index, history.index);

  store.Apply(LeaseRevokeOp{.id = 7});
  store.Delete(All());
  store.Compact(store.Put("last", ""));
  store.CollectAll();
  EXPECT_LT(store.store().Memory().index, empty.index + 1000);
  EXPECT_EQ(store.store().Memory().values, 0U);
}

TEST(MemoryUse, ValuesYieldToTheIndexAlsoAtARestart) {
  Harness store(std::make_unique<MemoryPlace>(), WithSmallMemory(false));
  PutNumbered(store, "large", 100, 20'000);
  const std::uint64_t before = store.store().Memory().values;
  EXPECT_GT(before, kSmallStoreBytes / 2);
  PutNumbered(store, "small", 3000, 1);
  for (int pass = 0; pass < 2; ++pass) {
    const MemoryUse use = store.store().Memory();
    EXPECT_LT(use.values, before / 2);
    EXPECT_LE(use.index + use.demand().deletion + use.values, kSmallStoreBytes);
    ASSERT_TRUE(store.store().upkeep().Flush().ok());
    store.Reopen();
  }
  EXPECT_EQ(store.Read(Get("large0")).at(0).value.size(), 20'000U);
}

TEST(MemoryUse, ValuesYieldToFragmentation) {
  const MemoryPlan plan = PlanMemory({.limit = 1U << 30});
  EXPECT_EQ(RoomForValues(plan, {}, plan.allocator_bytes / 2), plan.Spare({}));
  EXPECT_EQ(RoomForValues(plan, {}, plan.allocator_bytes / 2 + 5), plan.Spare({}) - 5);
}

TEST(MemoryUse, AVoterReportsAShortageAndStillAppliesAndOpens) {
  Harness store(std::make_unique<MemoryPlace>(), WithSmallMemory(false));
  EXPECT_EQ(store.store().MemoryShortage(), "");
  PutNumbered(store, "key", 20'000, 1);
  ASSERT_TRUE(store.store().upkeep().Flush().ok());
  store.Reopen();
  EXPECT_TRUE(store.store().MemoryShortage().starts_with("out of memory: 20000 keys"));
  EXPECT_TRUE(TryApply(store, MakePut("more", "")).ok());
}

TEST(MemoryUse, ALearnerStopsBeforeItGrowsOrDeletesTooMuch) {
  Harness store(std::make_unique<MemoryPlace>(), WithSmallMemory(true));
  PutNumbered(store, "key", 20'000, 1);
  EXPECT_EQ(store.store().MemoryShortage(), "");
  EXPECT_EQ(TryApply(store, MakePut("more", "")).code(), StatusCode::kResourceExhausted);
  EXPECT_EQ(TryApply(store, DeleteOp{.range = All()}).code(), StatusCode::kResourceExhausted);
  EXPECT_NE(store.store().MemoryShortage().find("needs a --memory-limit of"), std::string::npos);
  EXPECT_EQ(store.store().KeyCount(), 20'000U);
}

TEST(MemoryUse, ASnapshotThatDoesNotFitBesideTheStoreIsNotIndexed) {
  Harness ahead(std::make_unique<MemoryPlace>());
  Harness store(std::make_unique<MemoryPlace>(), WithSmallMemory(false));
  int batches = 0;
  while (ahead.store().Memory().index < kSmallStoreBytes * 2 / 3) {
    PutNumbered(ahead, std::to_string(++batches) + "/", 500, 1);
  }
  ASSERT_TRUE(ahead.store().upkeep().Flush().ok());
  EXPECT_TRUE(store.Prepare(ahead).ok());
  store.Follow(ahead);
  EXPECT_EQ(store.Prepare(ahead).status().code(), kIndexTooLarge);
}

TEST(MemoryUse, ADeleteBeyondTheReserveNeedsFreeMemory) {
  const MemoryPlan plan = PlanMemory({.limit = 6ULL << 30});
  const MemoryUse use{.index = 2'500'000'000,
                      .values = 1'000'000'000,
                      .keys = 15'000'000,
                      .key_delete_cost = 150,
                      .old_key_delete_cost = 600};
  EXPECT_TRUE(plan.Fits(use.demand()));
  EXPECT_EQ(use.demand().deletion, kOldDeleteKeysReserved * 600) << "an upgrade needs no more";
  EXPECT_GE(DeletableKeys(plan, use), 8'000'000U);
  EXPECT_LT(DeletableKeys(plan, use), use.keys);
  EXPECT_EQ(DeletableKeys(PlanMemory({.limit = 16ULL << 30}), use), UINT64_MAX);
}

TEST(MemoryUse, TheReserveCoversAnyNumberOfLeasedKeys) {
  const MemoryUse use{.keys = 30'000'000,
                      .leased_keys = 20'000'000,
                      .key_delete_cost = 200,
                      .old_key_delete_cost = 500};
  EXPECT_EQ(use.reserved_keys(), use.leased_keys);
}

TEST(MemoryUse, DiskSpaceIsKeptForADeleteOnlyIfItsRowsDoNotFitInMemory) {
  const MemoryUse use{.index = 400'000'000,
                      .keys = 2'500'000,
                      .key_delete_cost = 145,
                      .old_key_delete_cost = 470,
                      .tombstone_size = 32};
  EXPECT_GT(DiskForDelete(PlanMemory({.limit = 1U << 30}), use), use.keys * use.tombstone_size);
  EXPECT_EQ(DiskForDelete(PlanMemory({.limit = 2U << 30}), use), 0U);
}

TEST(MemoryUse, AStoreThatIsTooLargeIsDeletedInParts) {
  const MemoryPlan plan = PlanMemory({.limit = 128U << 20});
  for (const std::uint64_t index : {60U << 20, 600U << 20}) {
    const MemoryUse use{
        .index = index, .keys = 400'000, .key_delete_cost = 500, .old_key_delete_cost = 1500};
    EXPECT_GT(DeletableKeys(plan, use), 5'000U);
    EXPECT_LT(DeletableKeys(plan, use), 30'000U);
  }
}

TEST(RoomForValues, ShrinksByWhatWatchesTake) {
  const MemoryPlan plan = PlanMemory({.limit = 1U << 30});
  EXPECT_EQ(RoomForValues(plan, {}, 0, 1000), RoomForValues(plan, {}, 0) - 1000);
}

}  // namespace
}  // namespace coppice::mvcc::testing
