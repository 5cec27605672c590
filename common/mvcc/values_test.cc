#include "common/mvcc/values.h"

#include <gtest/gtest.h>

#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "common/mvcc/testing/harness.h"

namespace coppice::mvcc {
namespace {

using testing::All;
using testing::Get;
using testing::Harness;
using testing::Key;
using testing::Kv;
using testing::MakePut;
using testing::MemoryPlace;

constexpr int kKeys = 40;
constexpr std::size_t kValueSize = 1000;

std::string KeyOf(int i) {
  return "k" + std::to_string(100 + i);
}
std::string ValueOf(int i) {
  return std::string(kValueSize, static_cast<char>('a' + i % 26));
}

class Values : public ::testing::Test {
 protected:
  explicit Values(std::uint64_t budget = 10 * kValueSize)
      : h(std::make_unique<MemoryPlace>(), {.values = {.bytes = budget}}) {
    for (int i = 0; i < kKeys; ++i) h.Put(KeyOf(i), ValueOf(i));
  }
  std::uint64_t held() { return h.store().Values().bytes; }
  std::uint64_t reads() { return h.store().Values().reads; }
  // Reads a key; true if its value was in memory.
  bool Has(int i) {
    const std::uint64_t before = reads();
    EXPECT_EQ(h.Read(Get(KeyOf(i))).at(0).value, ValueOf(i));
    return reads() == before;
  }
  // As on a loop: what the command does if it may not wait for the disk. False: nothing.
  bool AppliedOnLoop(Command command, bool wanted = true) {
    const ReadView view = h.View();
    const std::vector<EntryPtr> entries = {Entry::Make(
        Term(1), view.applied + 1, RecordKind::kCommand, EncodeCommand(std::move(command)))};
    ApplyInput input{.entries = entries, .keys_max = 1000, .may_wait = false};
    if (!wanted) input.wanted_first = input.wanted_last = Index(UINT64_MAX);
    ApplyOutput out;
    EXPECT_TRUE(h.store().Apply(input, out).ok());
    EXPECT_EQ(h.View().applied, out.too_long ? view.applied : view.applied + 1);
    if (out.too_long) {
      EXPECT_EQ(h.View().root, view.root);
      EXPECT_TRUE(out.results.empty());
    }
    return !out.too_long;
  }

  Harness h;
};

TEST_F(Values, AreReadFromTheEngineOnceTheBudgetIsUsedUp) {
  EXPECT_LE(held(), 10 * kValueSize);
  EXPECT_GE(held(), 8 * kValueSize);
  EXPECT_FALSE(h.View().all_values);
  const std::vector<Kv> all = h.Read({.range = All()});
  ASSERT_EQ(all.size(), kKeys);
  for (int i = 0; i < kKeys; ++i) EXPECT_EQ(all[static_cast<std::size_t>(i)].value, ValueOf(i));
  EXPECT_GE(reads(), 30U);
}

TEST_F(Values, ThatAreReadAgainAndAgainStay) {
  for (int round = 0; round < 10; ++round) {
    for (int i = 0; i < 4; ++i) Has(i);
    h.TrimAll();
    h.Put(KeyOf(10 + round), ValueOf(10 + round));
  }
  for (int i = 0; i < 4; ++i) EXPECT_TRUE(Has(i)) << i;
  EXPECT_LE(held(), 10 * kValueSize);
}

TEST_F(Values, OfWhatWasReadOnceAreNotTakenBack) {
  const std::uint64_t before = held();
  h.Range({.range = All()});
  h.TrimAll();
  EXPECT_EQ(held(), before);
}

TEST_F(Values, AreNotReadForAnswersWithoutThem) {
  const std::uint64_t before = reads();
  const RangeOp keys{.range = All(), .keys_only = true};
  EXPECT_EQ(h.Read(keys).size(), kKeys);
  EXPECT_EQ(h.Range({.range = All(), .count_only = true}).count, kKeys);
  const RangeOp first{.range = All(),
                      .limit = 2,
                      .sort_order = SortOrder::kDescend,
                      .sort_target = SortTarget::kMod,
                      .keys_only = true};
  EXPECT_EQ(h.Read(first).at(0).key, KeyOf(kKeys - 1));
  const auto cursor = h.store().NewCursor(0, keys);
  std::string kvs;
  while (cursor->Next(100, kvs)) {
  }
  EXPECT_EQ(kvs.size(), cursor->bytes());
  EXPECT_EQ(reads(), before);
}

TEST_F(Values, ThatAreReadFromTheEngineMakeACommandLong) {
  const auto cost = [this](Op op) {
    TxnOp txn;
    txn.success.push_back(std::move(op));
    return h.store().CostOf(h.View(), Command(std::move(txn))).keys;
  };
  const std::uint64_t keys = cost(RangeOp{.range = All(), .keys_only = true});
  EXPECT_LT(keys, 10 * kKeys);
  EXPECT_GT(cost(RangeOp{.range = All()}), keys + 50 * kKeys);
  EXPECT_GT(cost(DeleteOp{.range = All(), .prev_kv = true}), keys + 50 * kKeys);
  EXPECT_GT(cost(PutOp{.key = KeyOf(0), .prev_kv = true}), 50U);
}

// Else it would depend on the leader's memory whether a request is valid.
TEST_F(Values, ThatAreReturnedNeverMakeACommandTooLong) {
  TxnOp txn;
  for (int i = 0; i < 10'000 / kKeys; ++i) txn.success.emplace_back(RangeOp{.range = All()});
  const CommandCost cost = h.store().CostOf(h.View(), Command(std::move(txn)));
  EXPECT_GT(cost.keys, kCommandKeysMax);
  EXPECT_FALSE(cost.too_many_keys);
}

TEST_F(Values, CountForTheStoresSizeWhereverTheyAre) {
  Harness whole(std::make_unique<MemoryPlace>());
  for (int i = 0; i < kKeys; ++i) whole.Put(KeyOf(i), ValueOf(i));
  EXPECT_EQ(h.store().ValueBytes(), whole.store().ValueBytes());
  const RangeOp part{.range = All(), .limit = 7};
  EXPECT_EQ(h.store().Estimate(h.View(), part).bytes,
            whole.store().Estimate(whole.View(), part).bytes);
  HistoryHash hashes[2];
  ASSERT_EQ(h.store().HashKv({}, nullptr, hashes[0]), Error::kNone);
  ASSERT_EQ(whole.store().HashKv({}, nullptr, hashes[1]), Error::kNone);
  EXPECT_EQ(hashes[0].hash, hashes[1].hash);
}

TEST_F(Values, AreWithinTheirBudgetAfterAStart) {
  ASSERT_TRUE(h.store().upkeep().Flush().ok());
  h.Reopen();
  EXPECT_LE(held(), 10 * kValueSize);
  EXPECT_GE(held(), 8 * kValueSize);
  for (int i = 0; i < kKeys; ++i) Has(i);
}

// The reads of a loop give up, and are done beside it.
TEST_F(Values, DoNotHaveALoopWaitForTheDisk) {
  int given_up = 0;
  for (int i = 0; i < kKeys; ++i) {
    Effort effort(1000);
    RangeResult out;
    ASSERT_EQ(h.store().Range(h.View(), Get(KeyOf(i)), out, &effort), Error::kNone);
    given_up += effort.over() ? 1 : 0;
  }
  EXPECT_GE(given_up, 30);
}

class NoValues : public Values {
 protected:
  NoValues() : Values(0) {}
  TxnOp If(CompareTarget target, std::string value) {
    TxnOp txn;
    txn.compares.push_back(
        {.range = Key(KeyOf(1)), .target = target, .number = 1, .value = std::move(value)});
    txn.success.emplace_back(PutOp{.key = "new", .value = "v"});
    txn.failure.emplace_back(RangeOp{.range = Key(KeyOf(1))});
    return txn;
  }
};

TEST_F(NoValues, ACommandThatNeedsNoneIsAppliedOnTheLoop) {
  const std::uint64_t before = reads();
  EXPECT_TRUE(AppliedOnLoop(MakePut(KeyOf(1), "new")));
  EXPECT_TRUE(AppliedOnLoop(PutOp{.key = KeyOf(2), .value = "new", .prev_kv = true}, false));
  EXPECT_TRUE(AppliedOnLoop(PutOp{.key = "absent", .value = "new", .prev_kv = true}));
  EXPECT_TRUE(AppliedOnLoop(DeleteOp{.range = Key(KeyOf(3))}));
  EXPECT_TRUE(AppliedOnLoop(If(CompareTarget::kVersion, "")));
  EXPECT_EQ(reads(), before);
}

TEST_F(NoValues, ACommandThatNeedsOneIsLeftToWhoeverMayWait) {
  EXPECT_FALSE(AppliedOnLoop(PutOp{.key = KeyOf(1), .value = "new", .prev_kv = true}));
  EXPECT_FALSE(AppliedOnLoop(PutOp{.key = KeyOf(1), .ignore_value = true}, false));
  EXPECT_FALSE(AppliedOnLoop(DeleteOp{.range = All(), .prev_kv = true}));
  EXPECT_FALSE(AppliedOnLoop(If(CompareTarget::kValue, ValueOf(1)), false));
  EXPECT_FALSE(AppliedOnLoop(If(CompareTarget::kMod, "")));  // its answer has the key

  const CommandResult put = h.Apply(PutOp{.key = KeyOf(1), .prev_kv = true, .ignore_value = true});
  EXPECT_EQ(testing::ParseKv(std::get<PutResult>(put.value).prev_kv).value, ValueOf(1));
  EXPECT_EQ(h.Read(Get(KeyOf(1))).at(0).value, ValueOf(1));
}

TEST_F(NoValues, EventsAreToldWhatTheyReplacedUnlessThatIsCompacted) {
  std::vector<Command> commands;
  commands.push_back(MakePut(KeyOf(5), "new"));
  std::vector<EventBatchPtr> batches = h.Apply(std::move(commands)).events;
  ASSERT_TRUE(batches.at(0)->lacks_values);
  std::vector<EventBatchPtr> whole = batches;
  ASSERT_EQ(h.store().LoadPredecessors(whole), Error::kNone);
  EXPECT_FALSE(whole.at(0)->lacks_values);
  EXPECT_EQ(whole.at(0)->events.at(0).prev->value(), ValueOf(5));

  ASSERT_EQ(h.Compact(batches.at(0)->revision), Error::kNone);
  h.CollectAll();
  ASSERT_EQ(h.store().LoadPredecessors(batches), Error::kNone);
  EXPECT_EQ(batches.at(0)->events.at(0).prev, nullptr);
}

TEST(ValuesOfTree, SumsStayWhereverAValueIsAndARollbackBringsItBack) {
  Tree tree;
  const RecordPtr whole =
      Record::Make({.key = "k", .value = "value", .create = 2, .id = {2, 0}, .version = 1});
  tree.Put(whole);
  Garbage garbage;
  tree.Commit(garbage);
  const std::uint64_t bytes = Total(*tree.root()).bytes;
  tree.SetRecord(Record::MakeHead(*whole));
  EXPECT_EQ(Total(*tree.root()).bytes, bytes);
  EXPECT_EQ(tree.held().bytes, 0U);
  EXPECT_EQ(tree.held().heads, 1U);
  EXPECT_EQ(Find(*tree.root(), "k")->record->encoded_without_value(),
            whole->encoded_without_value());
  tree.Rollback();
  EXPECT_EQ(tree.held().bytes, 5U);
  EXPECT_EQ(tree.held().heads, 0U);
  EXPECT_EQ(Find(*tree.root(), "k")->record->value(), "value");
  tree.Free(garbage);
}

}  // namespace
}  // namespace coppice::mvcc
