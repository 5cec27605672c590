#include <gtest/gtest.h>

#include <algorithm>
#include <memory>
#include <string>
#include <vector>

#include "common/base/rng.h"
#include "common/mvcc/erasure_queue.h"
#include "common/mvcc/rows.h"
#include "common/mvcc/testing/harness.h"

namespace coppice::mvcc::testing {
namespace {

std::string NumberedKey(int number) {
  return "key/" + std::to_string(1'000'000 + number);
}

// Writes each key once, in an order that is unrelated to the order of the keys.
void PutScattered(Harness& harness, int keys) {
  std::vector<Command> puts;
  puts.reserve(keys);
  for (int i = 0; i < keys; ++i) puts.push_back(MakePut(NumberedKey(i * 7919 % keys), "v"));
  harness.Apply(std::move(puts));
}

std::vector<std::string> RowKeysOf(Store& store) {
  std::vector<std::string> keys;
  const auto add = [&keys](std::string_view key, std::string_view /*value*/) {
    keys.emplace_back(key);
    return true;
  };
  EXPECT_TRUE(store.engine()->Scan(KvEngine::Family::kRev, "", "", add).ok());
  return keys;
}

bool CollectSlice(Harness& harness) {
  harness.store().Quiesce(0, true);
  return harness.store().upkeep().CollectGarbage();
}

int SlicesToCompact(Harness& harness) {
  harness.CollectAll();
  EXPECT_EQ(harness.Compact(harness.View().revision), Error::kNone);
  int slices = 1;
  while (CollectSlice(harness)) ++slices;
  EXPECT_TRUE(harness.store().upkeep().Erased());
  return slices;
}

TEST(ErasureQueue, ReturnsAllRowsInOrderInPortionsOfTheGivenSize) {
  Rng rng(1);
  ErasureQueue queue;
  std::vector<RowId> all;
  for (int run = 0; run < 40; ++run) {
    std::vector<RowId> rows(rng.Below(50));
    for (RowId& row : rows) {
      row = {static_cast<Revision>(rng.Below(100)), static_cast<std::uint32_t>(all.size())};
      all.push_back(row);
    }
    queue.Add(std::move(rows));
  }
  std::sort(all.begin(), all.end());
  std::vector<RowId> taken;
  while (!queue.empty()) {
    const std::vector<RowId> portion = queue.Take(7);
    ASSERT_EQ(portion.size(), std::min<std::size_t>(7, all.size() - taken.size()));
    taken.insert(taken.end(), portion.begin(), portion.end());
  }
  EXPECT_EQ(taken, all);
}

// Erasures in another order make RocksDB rewrite every file for each flush.
TEST(Compaction, ErasesTheOldestRowsFirst) {
  constexpr int kKeys = 2000;
  Harness harness(std::make_unique<MemoryPlace>());
  for (int round = 0; round < 4; ++round) PutScattered(harness, kKeys);
  const std::vector<std::string> before = RowKeysOf(harness.store());
  ASSERT_EQ(harness.Compact(harness.View().revision), Error::kNone);
  for (bool more = true; more;) {
    more = CollectSlice(harness);
    const std::vector<std::string> left = RowKeysOf(harness.store());
    ASSERT_TRUE(std::equal(left.rbegin(), left.rend(), before.rbegin()));
  }
  EXPECT_EQ(RowKeysOf(harness.store()).size(), std::size_t{kKeys});
}

TEST(Compaction, WorkFollowsTheChangedKeysNotAllKeys) {
  Harness harness(std::make_unique<MemoryPlace>());
  PutScattered(harness, 20'000);
  EXPECT_GT(SlicesToCompact(harness), 10);
  harness.Put(NumberedKey(12'345), "w");
  harness.Put(NumberedKey(12'345), "x");
  EXPECT_EQ(SlicesToCompact(harness), 1);
  EXPECT_EQ(RowKeysOf(harness.store()).size(), 20'000U);
}

// A compaction keeps the tombstones of its own revision for watchers.
TEST(Compaction, TheNextOneErasesTombstonesAtTheLastCompactRevision) {
  Harness harness(std::make_unique<MemoryPlace>());
  PutScattered(harness, 1000);
  ASSERT_EQ(harness.Delete(Between(NumberedKey(400), NumberedKey(700))), 300);
  SlicesToCompact(harness);
  ASSERT_EQ(RowKeysOf(harness.store()).size(), 1000U);
  harness.Put("z", "v");
  SlicesToCompact(harness);
  EXPECT_EQ(RowKeysOf(harness.store()).size(), 701U);
}

TEST(Compaction, ACrashBetweenSlicesBringsNoDeletedKeyBack) {
  for (int slices = 1;; ++slices) {
    Harness harness(std::make_unique<MemoryPlace>());
    PutScattered(harness, 600);
    ASSERT_EQ(harness.Delete(All()), 600);
    harness.Put("z", "v");
    ASSERT_EQ(harness.Compact(harness.View().revision), Error::kNone);
    bool more = true;
    for (int i = 0; i < slices && more; ++i) more = CollectSlice(harness);
    ASSERT_TRUE(harness.store().upkeep().Flush().ok());
    harness.Reopen();
    ASSERT_EQ(harness.store().KeyCount(), 1U) << "after " << slices << " slices";
    harness.CollectAll();
    ASSERT_EQ(RowKeysOf(harness.store()).size(), 1U);
    if (!more) break;
  }
}

TEST(Compaction, RowsThatAFullDiskRefusedAreErasedLater) {
  Harness harness(std::make_unique<MemoryPlace>());
  for (int round = 0; round < 2; ++round) PutScattered(harness, 1000);
  ASSERT_EQ(harness.Compact(harness.View().revision), Error::kNone);
  ASSERT_TRUE(harness.place().FailWrites(true));
  for (int attempt = 0; attempt < 3; ++attempt) harness.CollectAll();
  EXPECT_FALSE(harness.store().upkeep().Erased());
  harness.place().FailWrites(false);
  harness.CollectAll();
  EXPECT_TRUE(harness.store().upkeep().Erased());
  EXPECT_EQ(RowKeysOf(harness.store()).size(), 1000U);
}

}  // namespace
}  // namespace coppice::mvcc::testing
