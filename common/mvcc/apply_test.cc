// What Apply is told beside the entries, and what commands cost.

#include "common/mvcc/apply.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "common/mvcc/cost.h"
#include "common/mvcc/testing/harness.h"

namespace coppice::mvcc {
namespace {

using testing::All;
using testing::Between;
using ::testing::ElementsAre;
using testing::Harness;
using ::testing::IsEmpty;
using testing::Key;
using testing::MakePut;
using ::testing::SizeIs;
using testing::ToKv;

template <typename... Ops>
Command Txn(Ops... ops) {
  TxnOp txn;
  (txn.success.emplace_back(std::move(ops)), ...);
  return txn;
}

std::unique_ptr<TxnOp> Nested(Op op) {
  auto txn = std::make_unique<TxnOp>();
  txn->success.push_back(std::move(op));
  return txn;
}

class ApplyTest : public ::testing::Test {
 protected:
  // The next entry of the log, which no harness knows of.
  void Commit(const Command& command) {
    entries_.push_back(Entry::Make(Term(1), Index(entries_.size() + 1), RecordKind::kCommand,
                                   EncodeCommand(command)));
  }
  ApplyOutput Apply(ApplyInput input = {}) {
    input.entries = std::span(entries_).subspan(store().View(0).applied.value());
    store().Quiesce(0, true);
    ApplyOutput out;
    EXPECT_TRUE(store().Apply(input, out).ok());
    return out;
  }
  void CommitKeys(int count) {
    for (int i = 0; i < count; ++i) Commit(MakePut("k/" + std::to_string(1000 + i), "value"));
  }
  CommandCost Cost(const Command& command) {
    const CommandCost cost = store().CostOf(store().View(0), command);
    store().Quiesce(0, true);
    return cost;
  }
  Store& store() { return h_.store(); }

  Harness h_{std::make_unique<testing::MemoryPlace>()};
  std::vector<EntryPtr> entries_;
};

TEST_F(ApplyTest, OnlyResultsThatSomebodyWaitsForAreMade) {
  Commit(MakePut("a", "1"));
  Commit(Txn(RangeOp{.range = All()}, PutOp{.key = "b", .prev_kv = true}));
  Commit(Txn(RangeOp{.range = All()}, PutOp{.key = "b", .prev_kv = true}));
  const ApplyOutput out = Apply({.wanted_first = Index(3), .wanted_last = Index(9)});
  EXPECT_EQ(out.applied, Index(3));
  ASSERT_THAT(out.results, SizeIs(1));
  EXPECT_EQ(out.results[0].first, Index(3));
  const auto& txn = std::get<TxnResult>(out.results[0].second.value);
  EXPECT_EQ(std::get<RangeResult>(txn.responses[0]).count, 2);
  EXPECT_THAT(out.events, SizeIs(3));
}

TEST_F(ApplyTest, AResultThatIsTooMuchIsDroppedAndItsWriteStands) {
  Commit(MakePut("a", std::string(1000, 'v')));
  Commit(Txn(PutOp{.key = "a", .value = "2", .prev_kv = true}));
  Commit(Txn(RangeOp{.range = All()}, PutOp{.key = "b"}));
  Commit(DeleteOp{.range = All(), .prev_kv = true});
  const ApplyOutput out = Apply({.result_bytes_max = 100});
  ASSERT_THAT(out.results, SizeIs(4));
  EXPECT_TRUE(out.results[1].second.dropped);
  EXPECT_EQ(out.results[1].second.revision, 3);
  EXPECT_FALSE(out.results[2].second.dropped) << "what was dropped leaves its room to others";
  EXPECT_FALSE(out.results[3].second.dropped);
  EXPECT_EQ(std::get<DeleteResult>(out.results[3].second.value).deleted, 2);
}

TEST_F(ApplyTest, ACommandThatWalksOverTooManyKeysIsLeftForAnotherCall) {
  CommitKeys(50);
  Apply();
  Commit(MakePut("x", "1"));
  Commit(DeleteOp{.range = Between("k", "l")});
  EXPECT_EQ(Apply({.keys_max = 40}).applied, Index(51));
  const ApplyOutput left = Apply({.keys_max = 40});
  EXPECT_TRUE(left.too_long);
  EXPECT_EQ(left.applied, Index(51));
  EXPECT_THAT(left.results, IsEmpty());
  const ApplyOutput done = Apply();
  EXPECT_FALSE(done.too_long);
  EXPECT_EQ(std::get<DeleteResult>(done.results[0].second.value).deleted, 50);
}

// Else a crowd of costly commands would be decoded again for each small batch.
TEST_F(ApplyTest, EntriesBeyondABoundAreNotDecoded) {
  CommitKeys(50);
  Commit(DeleteOp{.range = All()});
  entries_.push_back(Entry::Make(Term(1), Index(52), RecordKind::kCommand, "\xff"));
  EXPECT_EQ(Apply({.keys_max = 40}).applied, Index(50));
  ApplyOutput out;
  EXPECT_EQ(store().Apply({.entries = std::span(entries_).last(2)}, out).code(),
            StatusCode::kFailedPrecondition);
  EXPECT_EQ(out.applied, Index(50));
  EXPECT_EQ(store().KeyCount(), 50U);
}

TEST_F(ApplyTest, ALargeResultCountsAsKeysWhereItIsWanted) {
  Commit(MakePut("a", std::string(1U << 20, 'v')));
  Apply();
  Commit(DeleteOp{.range = All(), .prev_kv = true});
  EXPECT_TRUE(Apply({.keys_max = 40}).too_long);
  EXPECT_FALSE(Apply({.wanted_first = Index(3), .keys_max = 40}).too_long);
}

TEST_F(ApplyTest, CheckpointsOfLeasesCountAsKeys) {
  LeaseCheckpointOp checkpoint;
  for (int id = 1; id <= 30; ++id) checkpoint.items.push_back({id, Index(1), 5});
  Commit(checkpoint);
  Commit(checkpoint);
  EXPECT_EQ(Apply({.keys_max = 40}).applied, Index(1));
  EXPECT_TRUE(Apply({.keys_max = 20}).too_long);
}

TEST_F(ApplyTest, ABatchEndsAtABoundOfRowsAndMetaBelongsToItsLastEntry) {
  CommitKeys(10);
  const std::vector<MetaWrite> meta{{"conf/x", "7"}};
  EXPECT_EQ(Apply({.meta = meta, .rows_max = 6}).applied, Index(6));
  EXPECT_EQ(store().GetMeta("conf/x").value(), "");
  EXPECT_EQ(Apply({.meta = meta, .rows_max = 6}).applied, Index(10));
  EXPECT_EQ(store().GetMeta("conf/x").value(), "7");
  Commit(MakePut("large", std::string(1 << 20, 'v')));
  Commit(MakePut("large", "small"));
  EXPECT_EQ(Apply({.rows_max = 100}).applied, Index(11));
}

TEST_F(ApplyTest, PrevKvOfAnEventIsFromBeforeItsTransaction) {
  Commit(MakePut("a", "before"));
  Commit(Txn(Nested(PutOp{.key = "a", .value = "within"}),
             Nested(DeleteOp{.range = Key("a"), .prev_kv = true})));
  Commit(Txn(Nested(PutOp{.key = "new"}), Nested(DeleteOp{.range = Key("new")})));
  Commit(MakePut("a", "again"));
  Commit(Txn(Nested(DeleteOp{.range = Key("a")}), Nested(PutOp{.key = "a", .value = "made"}),
             Nested(DeleteOp{.range = Key("a")})));
  const ApplyOutput out = Apply();
  std::vector<EventBatchPtr> scanned;
  Revision next = 0;
  ASSERT_EQ(store().ScanHistory(2, 6, 100, true, scanned, next), Error::kNone);
  for (const auto& events : {out.events, scanned}) {
    ASSERT_THAT(events, SizeIs(5));
    const auto prev = [&events](int revision, std::size_t event) {
      const RecordPtr& record = events[static_cast<std::size_t>(revision - 2)]->events[event].prev;
      return record == nullptr ? std::string("none") : ToKv(*record).value;
    };
    EXPECT_EQ(prev(3, 0), "before");
    EXPECT_EQ(prev(3, 1), "before");
    EXPECT_EQ(prev(4, 1), "none");
    EXPECT_EQ(prev(6, 0), "again");
    EXPECT_EQ(prev(6, 1), "none") << "it creates the key";
    EXPECT_EQ(prev(6, 2), "again");
  }
  const auto& txn = std::get<TxnResult>(out.results[1].second.value);
  const auto& erase = std::get<std::unique_ptr<TxnResult>>(txn.responses[1])->responses[0];
  EXPECT_THAT(testing::ParseKvs(std::get<DeleteResult>(erase).prev_kvs)[0].value, "within")
      << "the delete itself tells what it deleted";
}

TEST_F(ApplyTest, ACommandCostsTheBytesOfItsLargerBranch) {
  CommitKeys(100);
  Apply();
  const std::uint64_t all = Cost(Txn(RangeOp{.range = All()}, PutOp{.key = "x"})).bytes;
  EXPECT_GT(all, 2000U);
  TxnOp txn;
  for (int i = 0; i < 30; ++i) {
    txn.success.emplace_back(RangeOp{.range = All()});
    txn.failure.emplace_back(Nested(RangeOp{.range = All()}));
  }
  txn.failure.emplace_back(RangeOp{.range = All()});
  EXPECT_EQ(Cost(Command(std::move(txn))).bytes, 31 * all);
  EXPECT_EQ(Cost(DeleteOp{.range = All(), .prev_kv = true}).bytes, all);
  EXPECT_EQ(Cost(DeleteOp{.range = All()}).bytes, 0U);
  EXPECT_EQ(Cost(MakePut("k/1000", "new")).bytes, 0U);
  const std::uint64_t one = Cost(PutOp{.key = "k/1000", .ignore_value = true}).bytes;
  EXPECT_GT(one, 0U) << "it is written once more";
  EXPECT_EQ(Cost(PutOp{.key = "k/1000", .prev_kv = true, .ignore_value = true}).bytes, 2 * one);
}

TEST_F(ApplyTest, KeysOfARangeAreAtMostAFewTimesOverestimated) {
  CommitKeys(9000);
  Apply();
  const auto within = [this](const KeyRange& range) {
    const auto& root = *static_cast<const Inner*>(store().View(0).root);
    const std::uint64_t keys = KeysWithin(root, range, UINT64_MAX);
    store().Quiesce(0, true);
    return keys;
  };
  EXPECT_EQ(within(Key("k/1000")), 1U);
  for (const auto& [begin, end, keys] :
       {std::tuple{"k/1010", "k/1013", 3U}, std::tuple{"k/2000", "k/3000", 1000U},
        std::tuple{"a", "z", 9000U}}) {
    EXPECT_GE(within(Between(begin, end)), keys);
    EXPECT_LE(within(Between(begin, end)), keys * 2);
  }
}

TEST_F(ApplyTest, ATransactionMayDeleteEverythingButWalkOverItOnlyOnce) {
  const int keys = static_cast<int>(kCommandKeysMax / 60);
  CommitKeys(keys);
  Apply();
  EXPECT_FALSE(Cost(DeleteOp{.range = All()}).too_many_keys);
  TxnOp compares;
  TxnOp deletes;
  for (int i = 0; i < 100; ++i) {
    compares.compares.push_back({.range = All()});
    deletes.success.emplace_back(DeleteOp{.range = All()});
  }
  EXPECT_TRUE(Cost(Command(std::move(compares))).too_many_keys);
  EXPECT_TRUE(Cost(Command(std::move(deletes))).too_many_keys);
}

TEST_F(ApplyTest, WhatALargeBatchLeavesIsFreedAPartAtATime) {
  CommitKeys(20'000);
  Apply();
  Commit(DeleteOp{.range = All()});
  ApplyOutput out;
  store().View(0);  // a reader holds what the delete replaces
  ASSERT_TRUE(store().Apply({.entries = std::span(entries_).last(1)}, out).ok());
  EXPECT_FALSE(store().upkeep().CollectGarbage());
  store().Quiesce(0, true);
  EXPECT_TRUE(store().upkeep().CollectGarbage());
  h_.CollectAll();
  EXPECT_FALSE(store().upkeep().CollectGarbage());
}

TEST(Discarded, ALargeBatchIsFreedAPartAtATimeOnceNobodyHasIt) {
  Discarded discarded;
  auto batch = std::make_shared<EventBatch>();
  const RecordPtr record = Record::MakeTombstone("k", {2, 0});
  for (int i = 0; i < 5000; ++i) batch->events.push_back({record, nullptr});
  EventBatchPtr shared = discarded.Share(std::move(batch));
  EXPECT_FALSE(discarded.Free(2000));
  shared = nullptr;
  EXPECT_TRUE(discarded.Free(2000));
  EXPECT_TRUE(discarded.Free(2000));
  EXPECT_FALSE(discarded.Free(2000));
  // One that is let go last of all, after the store.
  auto late = std::make_unique<Discarded>();
  batch = std::make_shared<EventBatch>();
  batch->events.resize(5000);
  shared = late->Share(std::move(batch));
  late = nullptr;
  shared = nullptr;
}

}  // namespace
}  // namespace coppice::mvcc
