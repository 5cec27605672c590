#include <gtest/gtest.h>

#include <algorithm>
#include <atomic>
#include <string>
#include <vector>

#include "common/base/rng.h"
#include "common/mvcc/index/btree.h"
#include "common/mvcc/rows.h"
#include "common/mvcc/testing/harness.h"

namespace coppice::mvcc {
namespace {

std::atomic<int> g_load_threads{0};

// One line per key, with its versions. Also checks the sums and the search path of every key.
void DescribeSubtree(const Inner& root, const Node& node, std::vector<std::string>& lines) {
  for (int i = 0; i < node.count; ++i) {
    if (node.leaf) {
      const Slot& slot = static_cast<const Leaf&>(node).slots[i];
      EXPECT_EQ(Find(root, slot.record->key()), &slot);
      std::string& line = lines.emplace_back(slot.record->encoded());
      Superseded scratch{};
      for (const Superseded& version : slot.older.items(scratch)) {
        line += RowKey(version.id()) + std::to_string(version.encoded_size());
        line += version.tombstone() ? 'D' : 'P';
      }
      continue;
    }
    const auto& inner = static_cast<const Inner&>(node);
    const Node& child = *inner.children[i];
    Rank sum;
    Sum(child, sum.live, sum.bytes);
    EXPECT_EQ(inner.live[i], sum.live);
    EXPECT_EQ(inner.bytes[i], sum.bytes);
    EXPECT_EQ(inner.oldest[i], OldestIn(child));
    EXPECT_GE(inner.newest[i], NewestIn(child));
    DescribeSubtree(root, child, lines);
  }
}

std::vector<std::string> DescribeIndex(const Store& store) {
  std::vector<std::string> lines;
  store.Visit([&](const ReadView& view) {
    for (const void* tree : {view.root, view.leases}) {
      const auto& root = *static_cast<const Inner*>(tree);
      DescribeSubtree(root, root, lines);
    }
  });
  return lines;
}

// The parameter is the number of threads. `source_` builds its index incrementally.
class BulkLoad : public ::testing::TestWithParam<int> {
 protected:
  BulkLoad() {
    options_.load_threads = GetParam();
    options_.on_load_thread = [] { ++g_load_threads; };
    g_load_threads = 0;
  }
  template <typename F>
  void Write(int count, F command) {
    std::vector<Command> commands;
    for (int i = 0; i < count; ++i) commands.push_back(command(i));
    source_.Apply(std::move(commands));
  }
  void PutRandom(int count, std::size_t value_size = 1) {
    Write(count, [&](int) {
      return testing::MakePut(std::to_string(rng_.Next()), std::string(value_size, 'v'));
    });
  }
  // Keys with long shared prefixes, with trailing zero bytes and with many versions.
  Command NextCommand() {
    std::string key = std::to_string(rng_.Below(40'000));
    if (rng_.Chance(0.3)) key = key.back() + std::string(70, '\xff') + key;
    if (rng_.Chance(0.1)) key = "z" + std::string(rng_.Below(40), '\0');
    if (rng_.Chance(0.1)) return DeleteOp{.range = testing::Key(key)};
    return PutOp{
        .key = key, .value = std::string(rng_.Below(200), 'v'), .lease = rng_.Between(0, 2)};
  }
  std::unique_ptr<KvEngine> Rows() { return source_.place().Snapshot(*source_.store().engine()); }
  std::unique_ptr<Store> Load() { return Store::Open(Rows(), options_).value(); }

  Rng rng_{1};
  StoreOptions options_;
  testing::Harness source_{std::make_unique<testing::MemoryPlace>()};
};

TEST_P(BulkLoad, AnnouncesEachLoadOnceBeforeItsThreadsStart) {
  static int loads = 0;
  options_.on_load = [] {
    EXPECT_EQ(g_load_threads, 0);
    ++loads;
  };
  PutRandom(5000, 100);
  testing::Harness joiner(std::make_unique<testing::MemoryPlace>(), options_);
  loads = 0;
  ASSERT_TRUE(joiner.Prepare(source_).ok());
  EXPECT_EQ(loads, 1);
}

TEST_P(BulkLoad, GivesTheSameIndexAsIncrementalWrites) {
  Write(3, [](int i) { return LeaseGrantOp{.id = i + 1, .ttl = 100}; });
  Write(25'000, [&](int) { return NextCommand(); });
  source_.Delete(testing::Between("20", "22"));
  ASSERT_EQ(source_.Compact(12'000), Error::kNone);
  source_.CollectAll();
  testing::Harness loaded(std::make_unique<testing::MemoryPlace>(), options_);
  ASSERT_TRUE(loaded.Install(source_, loaded.Prepare(source_).value()).ok());
  EXPECT_EQ(g_load_threads > 0, GetParam() > 1);
  EXPECT_TRUE(DescribeIndex(loaded.store()) == DescribeIndex(source_.store()));
  EXPECT_EQ(loaded.store().HistoryBytes(), source_.store().HistoryBytes());
  EXPECT_EQ(loaded.store().Values().bytes, source_.store().Values().bytes);

  Write(1000, [&](int) { return NextCommand(); });
  source_.Apply(LeaseRevokeOp{.id = 1});
  loaded.Follow(source_);
  EXPECT_TRUE(DescribeIndex(loaded.store()) == DescribeIndex(source_.store()));

  loaded.Delete(testing::All());
  loaded.Compact(loaded.Put("last", ""));
  loaded.CollectAll();
  EXPECT_LT(loaded.store().Memory().index, 50'000U) << "all that was counted is subtracted again";
}

TEST_P(BulkLoad, SortsKeysWhoseFirstBytesTie) {
  Write(20'000, [&](int i) {
    const std::string group = i % 2 == 0 ? "m/aaaaaaaaaa" : "m/" + std::string(10, '\xff');
    return testing::MakePut(group + std::to_string(rng_.Next()), "");
  });
  for (const char* key : {"a", "m", "m/", "m/b", "z"}) source_.Put(key, "");
  EXPECT_TRUE(DescribeIndex(*Load()) == DescribeIndex(source_.store()));
}

TEST_P(BulkLoad, TheIndexGrowsAsItWouldWithoutTheRestart) {
  PutRandom(10'000);
  testing::Harness loaded(std::make_unique<testing::MemoryPlace>(), options_);
  ASSERT_TRUE(loaded.Install(source_, loaded.Prepare(source_).value()).ok());
  const auto per_key = [&] { return loaded.store().Memory().index / loaded.store().KeyCount(); };
  const std::uint64_t at_first = per_key();
  for (int round = 0; round < 6; ++round) {
    PutRandom(1000);
    loaded.Follow(source_);
    EXPECT_LE(per_key(), at_first + 4);
  }
}

TEST_P(BulkLoad, AppendedKeysAndTheirVersionsTakeNoMoreThanBefore) {
  Write(9000, [](int i) { return testing::MakePut(std::to_string(10'000 + i % 3000), ""); });
  EXPECT_LE(Load()->Memory().index, source_.store().Memory().index + 4096);
}

TEST_P(BulkLoad, LeavesAreFullerIfTheStoreWouldNotFitOtherwise) {
  source_.Apply(LeaseGrantOp{.id = 1, .ttl = 100});
  Write(5000, [&](int i) { return PutOp{.key = std::to_string(rng_.Next()), .lease = i % 2}; });
  const MemoryDemand loose = Load()->Memory().demand();
  for (const std::uint64_t percent : {100, 98, 96}) {
    options_.memory.store_bytes = (loose.index + loose.deletion) * percent / 100;
    EXPECT_TRUE(options_.memory.Fits(Load()->Memory().demand())) << percent;
  }
  options_.stops_at_memory_limit = true;
  options_.memory.store_bytes = loose.index * 95 / 100;
  EXPECT_TRUE(MayGrow(options_.memory, Load()->Memory()));
  options_.memory.store_bytes = loose.index * 80 / 100;
  EXPECT_EQ(Store::Open(Rows(), options_).status().code(), kIndexTooLarge);
}

TEST_P(BulkLoad, ValuesStayWithinTheirBudget) {
  PutRandom(3000, 1000);
  options_.values.bytes = 1'000'000;
  const auto store = Load();
  EXPECT_LE(store->Values().bytes, 1'000'000U);
  EXPECT_GE(store->Values().bytes, 500'000U);
  RangeResult all;
  ASSERT_EQ(store->Range(0, store->View(0), {.range = testing::All()}, all), Error::kNone);
  EXPECT_TRUE(all.kvs == source_.Range({.range = testing::All()}).kvs);
}

TEST_P(BulkLoad, DamageIsFoundAnywhereEvenIfTheIndexIsTooLarge) {
  PutRandom(3000, 400);
  options_.stops_at_memory_limit = true;
  options_.memory.store_bytes = 50'000;
  const std::vector<KvEngine::Write> bad_rows = {
      {KvEngine::Family::kRev, std::string(1, '\0'), "x"},
      {KvEngine::Family::kRev, RowKey({1500, 0}), "x"},
      {KvEngine::Family::kRev, "\xff", "x"},
      RowWrite(*Record::MakeTombstone("future", {9000, 0}), {})};
  for (const KvEngine::Write& row : bad_rows) {
    auto engine = Rows();
    ASSERT_TRUE(engine->Apply(std::span(&row, 1)).ok());
    EXPECT_EQ(Store::Open(std::move(engine), options_).status().code(), StatusCode::kDataLoss);
  }
}

TEST_P(BulkLoad, ACanceledLoadLeavesTheRestUnread) {
  PutRandom(2000, 10'000);
  static LoadProgress progress;
  progress.bytes = 0;
  progress.canceled = false;
  options_.fragmented_bytes = []() -> std::uint64_t {  // the loader calls it for every batch
    if (progress.bytes > 0) progress.canceled = true;
    return 0;
  };
  const auto store = Store::Open(std::make_unique<MemoryEngine>(), options_).value();
  EXPECT_EQ(store->snapshots().Prepare(Rows(), &progress).status().code(), StatusCode::kCancelled);
  EXPECT_LT(progress.bytes, source_.store().HistoryBytes() / 2);
}

INSTANTIATE_TEST_SUITE_P(Threads, BulkLoad, ::testing::Values(1, 16));

}  // namespace
}  // namespace coppice::mvcc
