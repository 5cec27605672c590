// The work that etcd's recipes cause, in steps, and what they are charged for it.

#include "common/mvcc/cost.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "common/base/rng.h"
#include "common/mvcc/testing/harness.h"

namespace coppice::mvcc {
namespace {

class RecipeCost : public ::testing::Test {
 protected:
  static constexpr int kCrowd = 6000;
  static constexpr std::int64_t kLittle = 300;  // steps or keys, whatever the crowd

  // Keys are named by leases, so their order is not that of their creation.
  static std::string KeyOf(int i) { return "lock/" + std::to_string(i * 7919 % 100'003); }
  static RangeOp Sorted(SortTarget target, SortOrder order, std::int64_t limit = 1) {
    return {.range = testing::Between("lock/", "lock0"),
            .limit = limit,
            .sort_order = order,
            .sort_target = target};
  }
  static RangeOp Owner() { return Sorted(SortTarget::kCreate, SortOrder::kAscend); }
  // As concurrency.Mutex does.
  static Command Enter(const RangeOp& owner = Owner()) {
    TxnOp txn;
    txn.compares.push_back({.range = testing::Key("lock/me"), .target = CompareTarget::kCreate});
    txn.success.emplace_back(PutOp{.key = "lock/me"});
    txn.success.emplace_back(owner);
    txn.failure.emplace_back(testing::Get("lock/me"));
    txn.failure.emplace_back(owner);
    return txn;
  }

  void Join(std::size_t value_bytes = 0) {
    std::vector<Command> puts;
    puts.reserve(kCrowd);
    for (int i = 0; i < kCrowd; ++i) {
      puts.push_back(testing::MakePut(KeyOf(i), std::string(value_bytes, 'v')));
    }
    h_.Apply(std::move(puts));
  }
  std::int64_t Steps(const RangeOp& op) {
    constexpr std::int64_t kPlenty = 1'000'000;
    Effort effort(kPlenty);
    RangeResult out;
    EXPECT_EQ(h_.store().Range(h_.View(), op, out, &effort), Error::kNone);
    held_bytes_ = effort.bytes();
    return kPlenty - effort.left();
  }
  CommandCost Cost(const Command& command) { return h_.store().CostOf(h_.View(), command); }

  testing::Harness h_{std::make_unique<testing::MemoryPlace>()};
  std::size_t held_bytes_ = 0;  // by the last Steps
};

TEST_F(RecipeCost, PastHoldersCostNothing) {
  Join();
  h_.Delete(Owner().range);
  h_.Put("lock/5", "");
  h_.Put("lock/z", "");
  for (const RangeOp& op :
       {Owner(), Sorted(SortTarget::kCreate, SortOrder::kDescend),
        Sorted(SortTarget::kMod, SortOrder::kAscend), Sorted(SortTarget::kKey, SortOrder::kDescend),
        Sorted(SortTarget::kKey, SortOrder::kAscend)}) {
    EXPECT_LT(Steps(op), kLittle);
    EXPECT_LT(Cost(Enter(op)).keys, std::uint64_t{kLittle});
  }
  EXPECT_LT(Cost(DeleteOp{.range = Owner().range}).keys, std::uint64_t{kLittle});

  TxnOp compare;
  compare.compares.push_back({.range = Owner().range, .result = CompareResult::kGreater});
  Effort effort(kLittle);
  TxnResult result;
  ASSERT_EQ(h_.store().ReadTxn(h_.View(), compare, result, &effort), Error::kNone);
  EXPECT_TRUE(result.succeeded && !effort.over());
  EXPECT_LT(Cost(Command(std::move(compare))).keys, std::uint64_t{kLittle});
}

TEST_F(RecipeCost, EnteringALockDoesNotScanThoseWhoWait) {
  Join(100);
  EXPECT_LT(Steps(Owner()), kLittle);
  EXPECT_LT(h_.store().Estimate(h_.View(), Owner()).keys, kLittle);
  const RangeResult owner = h_.Range(Owner());
  EXPECT_EQ(testing::ParseKvs(owner.kvs).at(0).key, KeyOf(0));
  EXPECT_EQ(owner.count, kCrowd);
  EXPECT_TRUE(owner.more);
  EXPECT_LT(Cost(Enter()).keys, std::uint64_t{kLittle});
  EXPECT_EQ(Cost(Enter()).bytes, owner.kvs.size());
}

TEST_F(RecipeCost, AHandOverDoesNotScanThoseWhoWait) {
  Join();
  RangeOp before = Sorted(SortTarget::kCreate, SortOrder::kDescend);
  before.max_create_revision = 3;
  EXPECT_LT(Steps(before), kLittle);
  EXPECT_EQ(h_.Read(before).at(0).key, KeyOf(1));
  EXPECT_EQ(h_.Range(before).count, kCrowd);
}

TEST_F(RecipeCost, ASortedRangeHoldsAndIsChargedOnlyItsLimit) {
  Join(100);
  h_.Put(KeyOf(17), std::string(500, 'v'));
  const RangeOp newest = Sorted(SortTarget::kMod, SortOrder::kDescend, 3);
  EXPECT_LT(Steps(newest), kCrowd + kCrowd / 5);
  EXPECT_LT(held_bytes_, 5000U);
  const CommandCost cost = Cost(Enter(newest));
  EXPECT_GE(cost.bytes, h_.Range(newest).kvs.size());
  EXPECT_LT(cost.bytes, 2000U);
  EXPECT_GE(cost.keys, std::uint64_t{kCrowd}) << "it does scan";
  EXPECT_LT(cost.keys, std::uint64_t{kCrowd + kLittle}) << "in one branch";
}

TEST_F(RecipeCost, SortedRangesThatDoScanTooMuchAreRefused) {
  Join();
  TxnOp txn;
  for (std::uint64_t keys = 0; keys <= kCommandKeysMax; keys += kCrowd) {
    txn.failure.emplace_back(Sorted(SortTarget::kMod, SortOrder::kAscend));
  }
  EXPECT_TRUE(Cost(Command(std::move(txn))).too_many_keys);
}

// Transactions give many keys the same revisions, so there are ties.
TEST_F(RecipeCost, ALimitReturnsTheHeadOfTheWholeOrder) {
  Rng rng(1);
  for (int round = 0; round < 40; ++round) {
    TxnOp txn;
    for (int i = 0; i < 20; ++i) {
      const std::string key = KeyOf(static_cast<int>(rng.Below(30)) * 20 + i);
      if (rng.Chance(0.3)) {
        txn.success.emplace_back(DeleteOp{.range = testing::Key(key)});
      } else {
        txn.success.emplace_back(PutOp{.key = key, .value = std::to_string(rng.Below(9))});
      }
    }
    h_.Apply(Command(std::move(txn)));
    for (int target = 0; target < 5; ++target) {
      RangeOp op = Sorted(static_cast<SortTarget>(target),
                          round % 2 == 0 ? SortOrder::kAscend : SortOrder::kDescend, 0);
      const auto whole = h_.Range(op).count;
      auto expected = h_.Read(op);
      op.max_create_revision = round % 3 == 0 ? 1 + round / 2 : 0;
      std::erase_if(expected, [&op](const testing::Kv& kv) {
        return op.filtered() && kv.create > op.max_create_revision;
      });
      op.limit = rng.Chance(0.5) ? 1 : 1 + static_cast<std::int64_t>(rng.Below(30));
      EXPECT_EQ(h_.Range(op).count, whole);
      EXPECT_EQ(h_.Range(op).more, std::ssize(expected) > op.limit);
      expected.resize(std::min(expected.size(), static_cast<std::size_t>(op.limit)));
      ASSERT_EQ(h_.Read(op), expected) << "round " << round << ", target " << target;
    }
  }
}

}  // namespace
}  // namespace coppice::mvcc
