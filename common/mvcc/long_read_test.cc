#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "common/mvcc/store.h"
#include "common/mvcc/testing/harness.h"

namespace coppice::mvcc {
namespace {

using testing::All;
using testing::Get;
using testing::Harness;
using testing::MemoryPlace;

// Beside a loop: rows may be read, and steps come by the hundred until they are refused.
class Granted final : public Effort {
 public:
  explicit Granted(int grants) : Effort(0, true), grants_(grants) {}
  int asked = 0;

 private:
  std::int64_t More() override { return ++asked <= grants_ ? 100 : 0; }
  const int grants_;
};

class LongRead : public ::testing::Test {
 protected:
  LongRead() {
    for (int i = 0; i < 1000; ++i) h.Put("k" + std::to_string(i), std::to_string(i * 7919 % 1000));
  }
  // Whether the range ended within the effort.
  bool Ends(const RangeOp& op, Effort& effort) {
    RangeResult out;
    EXPECT_EQ(h.store().Range(h.View(), op, out, &effort), Error::kNone);
    return !effort.over();
  }
  Harness h{std::make_unique<MemoryPlace>()};
};

TEST_F(LongRead, ARangeStopsOnceItsStepsAreUsedUp) {
  const RangeOp sorted{
      .range = All(), .sort_order = SortOrder::kDescend, .sort_target = SortTarget::kValue};
  for (const RangeOp& op : {RangeOp{.range = All()}, sorted,
                            RangeOp{.range = All(), .revision = 100, .count_only = true}}) {
    Effort little(500);
    EXPECT_FALSE(Ends(op, little));
    Effort enough(100'000);
    EXPECT_TRUE(Ends(op, enough));
    Granted canceled(3);
    EXPECT_FALSE(Ends(op, canceled));
    EXPECT_EQ(canceled.asked, 4);
  }
}

TEST_F(LongRead, DeletedKeysCountOnlyAtAnOlderRevision) {
  h.Delete(All());
  Effort little(500);
  EXPECT_TRUE(Ends({.range = All()}, little));
  EXPECT_FALSE(Ends({.range = All(), .revision = 1}, little));
}

TEST_F(LongRead, APageAtAnOlderRevisionCostsWhatChangedSince) {
  for (int i = 1000; i < 5000; ++i) h.Put("k" + std::to_string(i), "");
  const RangeOp page{
      .range = testing::Between("k2", "l"), .limit = 10, .revision = h.View().revision};
  RangeOp count = page;
  count.count_only = true;
  const RangeResult before = h.Range(page);
  const auto expect_within = [&](std::int64_t steps) {
    for (const RangeOp& op : {page, count}) {
      Effort effort(steps);
      EXPECT_TRUE(Ends(op, effort));
      EXPECT_EQ(h.Range(op).count, before.count);
    }
    EXPECT_EQ(h.Range(page).kvs, before.kvs);
    EXPECT_TRUE(h.Range(page).more);
  };

  h.Put("k1999", "just before the range");
  h.Put("l", "just after it");
  expect_within(50);
  EXPECT_TRUE(h.store().Estimate(h.View(), page).plain);

  h.Put("k3000", "changed");
  h.Put("k4000+", "created");
  h.Delete(testing::Between("k4500", "k4503"));
  expect_within(500);
  EXPECT_FALSE(h.store().Estimate(h.View(), page).plain);
  EXPECT_EQ(h.store().Estimate(h.View(), page).keys, page.limit);
}

TEST_F(LongRead, AnUnchangedRangeIsStillCompacted) {
  const RangeOp old{.range = testing::Between("k", "l"), .revision = h.View().revision};
  h.Put("other", "");
  h.Compact(h.View().revision);
  EXPECT_FALSE(h.store().Estimate(h.View(), old).plain);
  EXPECT_EQ(h.store().NewCursor(0, old)->error(), Error::kCompacted);
}

TEST_F(LongRead, RowsAreLeftToThoseWhoMayWaitForTheDisk) {
  h.Put("k7", "new");
  Effort on_a_loop(100'000);
  EXPECT_FALSE(Ends(Get("k7", 900), on_a_loop));
  on_a_loop.Reset(100'000);
  EXPECT_TRUE(Ends(Get("k8", 900), on_a_loop));  // unchanged since: in memory
  Granted beside(1000);
  EXPECT_TRUE(Ends(Get("k7", 900), beside));
}

TEST_F(LongRead, ATransactionStopsWithItsRangesAndCompares) {
  TxnOp txn;
  for (int i = 0; i < 30; ++i) {
    Compare compare;
    compare.range = All();
    compare.target = CompareTarget::kCreate;
    compare.result = CompareResult::kGreater;
    txn.compares.push_back(compare);
  }
  txn.success.emplace_back(RangeOp{.range = All()});
  const auto steps_of = [&](std::int64_t steps) {
    Effort effort(steps);
    TxnResult out;
    EXPECT_EQ(h.store().ReadTxn(h.View(), txn, out, &effort), Error::kNone);
    return effort.over();
  };
  EXPECT_TRUE(steps_of(20'000));
  EXPECT_FALSE(steps_of(100'000));
}

TEST_F(LongRead, ASortInRunsGivesWhatOneSortGives) {
  for (int i = 1000; i < 5000; ++i) h.Put("k" + std::to_string(i), std::to_string(i % 97));
  const RangeResult out = h.Range(
      {.range = All(), .sort_order = SortOrder::kAscend, .sort_target = SortTarget::kValue});
  const auto kvs = testing::ParseKvs(out.kvs);
  ASSERT_EQ(kvs.size(), 5000U);
  for (std::size_t i = 1; i < kvs.size(); ++i) {
    ASSERT_LE(kvs[i - 1].value, kvs[i].value);
    if (kvs[i - 1].value == kvs[i].value) {
      ASSERT_LT(kvs[i - 1].key, kvs[i].key);  // stable
    }
  }
}

TEST_F(LongRead, ACursorThatLetGoKeepsNothingOfThePast) {
  const RangeResult whole = h.Range({.range = All()});
  const auto cursor = h.store().NewCursor(0, {.range = All()});
  std::string kvs;
  ASSERT_TRUE(cursor->Next(1000, kvs));
  cursor->LetGo();
  h.Delete(All());
  h.store().Quiesce(0, true);
  // A view from before a compaction would hold up its garbage collection.
  h.Compact(900);
  h.CollectAll();
  EXPECT_FALSE(h.store().upkeep().CollectGarbage());
  while (cursor->Next(1000, kvs)) {
  }
  EXPECT_EQ(cursor->error(), Error::kNone);
  EXPECT_EQ(kvs, whole.kvs);
}

TEST_F(LongRead, ACursorWhoseRevisionIsCompactedSaysSo) {
  const auto cursor = h.store().NewCursor(0, {.range = All(), .keys_only = true});
  std::string kvs;
  ASSERT_TRUE(cursor->Next(1000, kvs));
  cursor->LetGo();
  h.Put("k1", "new");
  h.Compact(1002);
  EXPECT_FALSE(cursor->Next(1000, kvs));
  EXPECT_EQ(cursor->error(), Error::kCompacted);
}

}  // namespace
}  // namespace coppice::mvcc
