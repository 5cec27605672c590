#include <fmt/format.h>
#include <gtest/gtest.h>

#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "common/base/rng.h"
#include "common/mvcc/testing/harness.h"

namespace coppice::mvcc::testing {
namespace {

constexpr std::size_t kTestTableBytes = 32U << 10;

class DeleteTableTest : public ::testing::Test {
 protected:
  // Returns the revision of the delete.
  Revision ComeAndGo(const std::string& key) {
    store_.Put(key, "v");
    store_.Delete(Key(key));
    return store_.View().revision;
  }
  void CompactAll() { ASSERT_EQ(store_.Compact(store_.Put("~", "v")), Error::kNone); }
  void Sweep() {
    CompactAll();
    store_.CollectAll();
  }
  void Restart() {
    ASSERT_TRUE(store_.store().upkeep().Flush().ok());
    store_.Reopen();
  }
  static bool Quiet(Harness& store, const std::string& prefix, Revision from) {
    const Revision through = store.View().compact_revision;
    store.store().Quiesce(0, true);
    store.store().PublishFresh(1);  // as each ReadIndex round does
    return store.store().LastChange(Between(prefix, prefix + "~"), from, through) < from;
  }
  bool Quiet(const std::string& prefix, Revision from) { return Quiet(store_, prefix, from); }
  std::vector<KvEngine::Write> TableRows() {
    std::vector<KvEngine::Write> rows;
    const auto add = [&rows](std::string_view key, std::string_view value) {
      rows.push_back({KvEngine::Family::kMeta, std::string(key), std::string(value)});
      return true;
    };
    const auto engine = store_.store().engine();
    EXPECT_TRUE(engine->Scan(KvEngine::Family::kMeta, "deletes/", "deletes0", add).ok());
    return rows;
  }
  // Leaves the store as a release without the table would have.
  void ResetTableRows(const std::vector<KvEngine::Write>& before) {
    std::vector<KvEngine::Write> writes = TableRows();
    for (KvEngine::Write& write : writes) write.erase = true;
    writes.insert(writes.end(), before.begin(), before.end());
    ASSERT_TRUE(store_.store().engine()->Apply(writes).ok());
    Restart();
  }
  // Creates and deletes 6,000 keys, over three compactions.
  template <typename NextKey>
  void Churn(NextKey next_key) {
    for (int round = 0; round < 3; ++round) {
      std::vector<Command> commands;
      for (int i = 0; i < 2000; ++i) {
        const std::string key = next_key();
        commands.push_back(MakePut(key, "v"));
        commands.emplace_back(DeleteOp{.range = Key(key)});
      }
      store_.Apply(std::move(commands));
      Sweep();
    }
  }

  Rng rng_{1};
  Harness store_{std::make_unique<MemoryPlace>(), {.delete_table_bytes = kTestTableBytes}};
};

TEST_F(DeleteTableTest, KnowsADeleteAtEveryStepOfItsSweepAndAfterACrashThere) {
  for (int steps = 0; steps < 8; ++steps) {
    const std::string prefix = fmt::format("{}/", steps);
    for (int i = 0; i < 300; ++i) store_.Put(fmt::format("{}{}", prefix, i), "v");
    store_.Delete(Between(prefix, prefix + "~"));
    const Revision deleted = store_.View().revision;
    CompactAll();
    for (int i = 0; i < steps; ++i) store_.store().upkeep().CollectGarbage();
    for (int start = 0; start < 2; ++start) {
      EXPECT_FALSE(Quiet(prefix + "299", deleted));
      EXPECT_TRUE(Quiet("unused", 2));
      Restart();
    }
    Sweep();
    EXPECT_FALSE(Quiet(prefix, deleted));
    EXPECT_TRUE(Quiet(prefix, deleted + 1));
  }
}

TEST_F(DeleteTableTest, ProvesNothingFromRevisionOne) {
  Sweep();
  EXPECT_FALSE(Quiet("unused", 1));
}

TEST_F(DeleteTableTest, ALargeRangeIsSearchedToItsEndOnlyWhileItSeemsQuiet) {
  const Revision first = store_.Put("a/0", "v");
  for (int i = 1000; i < 4000; ++i) store_.Put(fmt::format("a/{}", i), "v");
  const Revision last = store_.Put("a/9", "v");
  Sweep();
  const Revision through = store_.View().compact_revision;
  const Revision found = store_.store().LastChange(Between("a/", "a0"), first, through);
  EXPECT_GE(found, first);
  EXPECT_LT(found, last);
  for (int i = 1000; i < 4000; ++i) store_.Put(fmt::format("a/{}", i), "new");
  EXPECT_EQ(store_.store().LastChange(Between("a/", "a0"), last, through), last);
  EXPECT_TRUE(Quiet("a/", last + 1));
}

TEST_F(DeleteTableTest, TravelsWithASnapshot) {
  const Revision deleted = ComeAndGo("a/k");
  Sweep();
  Harness other(std::make_unique<MemoryPlace>());
  ASSERT_TRUE(other.Install(store_, other.Prepare(store_).value()).ok());
  EXPECT_FALSE(Quiet(other, "a/", deleted));
  EXPECT_TRUE(Quiet(other, "b/", 2));
}

TEST_F(DeleteTableTest, ErasesNothingUntilItIsWritten) {
  const Revision deleted = ComeAndGo("a/k");
  CompactAll();
  store_.place().FailWrites(true);
  store_.CollectAll();
  EXPECT_FALSE(Quiet("a/", deleted));
  store_.place().FailWrites(false);
  store_.CollectAll();
  Restart();
  EXPECT_FALSE(Quiet("a/", deleted));
  EXPECT_TRUE(Quiet("b/", 2));
}

TEST_F(DeleteTableTest, ACompactionWithoutTheTableRaisesTheFloorForGood) {
  for (const bool had_table : {false, true}) {
    const std::vector<KvEngine::Write> before = TableRows();
    EXPECT_EQ(before.empty(), !had_table);
    const Revision deleted = ComeAndGo(had_table ? "a/k" : "b/k");
    Sweep();
    const Revision floor = store_.View().compact_revision;
    ResetTableRows(before);
    store_.Put("~", "v");
    for (int start = 0; start < 2; ++start) {
      CompactAll();
      EXPECT_FALSE(Quiet(had_table ? "a/" : "b/", deleted));
      EXPECT_TRUE(Quiet("unused", floor + 1));
      Restart();
    }
  }
}

TEST_F(DeleteTableTest, ASweepThatAnotherReleaseHasFinishedRaisesTheFloor) {
  const Revision deleted = ComeAndGo("a/k");
  CompactAll();
  const std::vector<KvEngine::Write> before = TableRows();
  store_.CollectAll();
  ComeAndGo("b/k");  // as many tombstones as before
  ResetTableRows(before);
  EXPECT_FALSE(Quiet("a/", deleted));
}

TEST_F(DeleteTableTest, ChurnUnderAShortPrefixSparesTheSiblingsOfALongOne) {
  Churn([this] {
    return rng_.Chance(0.5)
               ? fmt::format("/e/{:08x}", rng_.Below(UINT32_MAX))
               : fmt::format("/applications/{:02}/leases/{}", rng_.Below(50), rng_.Below(100000));
  });
  Restart();
  for (int i = 0; i < 50; ++i) EXPECT_TRUE(Quiet(fmt::format("/applications/{:02}/config/", i), 2));
  std::size_t bytes = 0;
  for (const KvEngine::Write& row : TableRows()) bytes += row.value.size();
  EXPECT_LE(bytes, kTestTableBytes);
}

TEST_F(DeleteTableTest, AFewLivePrefixesAmongManyDeletedOnesStayQuiet) {
  const auto any_tenant = [this] { return fmt::format("/t/{:08x}/", rng_.Below(UINT32_MAX)); };
  std::vector<std::string> quiet(50);
  Revision start = 0;
  for (std::string& prefix : quiet) start = store_.Put((prefix = any_tenant()) + "k", "v") + 1;
  Churn([&] { return any_tenant() + "lease"; });
  for (const std::string& prefix : quiet) EXPECT_TRUE(Quiet(prefix, start));
}

}  // namespace
}  // namespace coppice::mvcc::testing
