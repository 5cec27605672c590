#include "voter/leader/authority.h"

#include <gtest/gtest.h>

#include <memory>

#include "common/mvcc/testing/harness.h"
#include "common/replica/testing/leased_prefixes.h"

namespace coppice::voter {
namespace {

using namespace replica;

// At the start, this node was just elected. It has applied 9 of its 10 entries.
class LeaseAuthorityTest : public testing::Test {
 protected:
  LeaseAuthorityTest() { Observe(); }
  void Observe() { authority_.Observe(now_, log_, list_); }
  void ApplyAll() {
    log_.applied = log_.last;
    Observe();
  }
  void Propose(const Footprint& footprint) {
    authority_.Proposing(now_, footprint);
    authority_.Proposed(++log_.last);
    Observe();
  }
  bool Creates(std::size_t slot = 0) const {
    return authority_.Create(now_, slot, now_).validity.length > 0;
  }
  PrefixSet Touches(const mvcc::Command& command) {
    return authority_.Classify(mvcc::EncodeCommand(command), harness_.store()).touches;
  }

  Time now_ = 10 * kSecond;
  LeasedPrefixesPtr list_ = ListOf();
  LeaseAuthority::LogState log_{Index(10), Index(9), Index()};
  mvcc::testing::Harness harness_{std::make_unique<mvcc::testing::MemoryPlace>()};
  LeaseAuthority authority_{now_, log_.last};
};

TEST_F(LeaseAuthorityTest, EachTermWaitsOneDurationAfterItsFirstCommit) {
  now_ += 5 * kSecond;
  Observe();
  EXPECT_EQ(authority_.ClosedUntil(), kNever);
  EXPECT_FALSE(Creates());
  now_ += kSecond;
  ApplyAll();
  EXPECT_EQ(authority_.ClosedUntil(), now_ + list_->duration);
  EXPECT_TRUE(Creates());
}

TEST_F(LeaseAuthorityTest, TheFirstPrefixOfAClusterCausesNoWait) {
  list_ = ListOf({});
  Observe();
  EXPECT_FALSE(authority_.active());
  list_ = ListOf();
  ApplyAll();
  EXPECT_LE(authority_.ClosedUntil(), now_);
}

TEST_F(LeaseAuthorityTest, ANewLeaderWaitsForAPrefixThatItHasNotAppliedYet) {
  list_ = ListOf({});
  log_.newest_change = log_.last;
  Observe();
  EXPECT_TRUE(authority_.active());
  EXPECT_EQ(authority_.ClosedUntil(), kNever);
  list_ = ListOf();
  ApplyAll();
  EXPECT_EQ(authority_.ClosedUntil(), now_ + list_->duration);
}

TEST_F(LeaseAuthorityTest, AnUnappliedChangeOfTheListHoldsEveryWriteAndLease) {
  ApplyAll();
  log_.newest_change = ++log_.last;
  Observe();
  EXPECT_EQ(Touches(mvcc::PutOp{"c"}), kEverySlot);
  EXPECT_EQ(authority_.ClosedUntil(), kNever);
  EXPECT_FALSE(Creates());
  const std::uint64_t generation = authority_.generation();
  ApplyAll();  // the change was refused
  EXPECT_NE(authority_.generation(), generation);
  EXPECT_EQ(Touches(mvcc::PutOp{"c"}), 0U);
  EXPECT_TRUE(Creates());
}

TEST_F(LeaseAuthorityTest, ANewPrefixCoversWritesThatWereAlreadyInTheLog) {
  ApplyAll();
  log_.last = Index(20);
  list_ = ListOf({"a/", "b/", "c/"});
  Observe();
  EXPECT_FALSE(Creates(2));
  ApplyAll();
  EXPECT_EQ(authority_.Create(now_, 2, now_).index, Index(20));
}

TEST_F(LeaseAuthorityTest, ALeaseStartsAtARoundOfThisLeadership) {
  ApplyAll();
  EXPECT_EQ(authority_.Create(now_, 0, now_ - 1).validity.length, 0);
  EXPECT_EQ(authority_.Create(now_ + kSecond, 0, now_).validity.from, now_);
}

TEST_F(LeaseAuthorityTest, APrefixGetsNoLeaseUntilItsLastWriteIsApplied) {
  ApplyAll();
  authority_.Proposing(now_, {kSlotA});
  EXPECT_FALSE(Creates());
  authority_.Proposed(++log_.last);
  EXPECT_FALSE(Creates());
  EXPECT_TRUE(Creates(1));
  ApplyAll();
  EXPECT_EQ(authority_.Create(now_, 0, now_).index, Index(11));
}

TEST_F(LeaseAuthorityTest, ARevocationTouchesWhatUnappliedEntriesMayAttach) {
  EXPECT_EQ(Touches(mvcc::LeaseRevokeOp{1}), list_->All()) << "an earlier leader's entries";
  ApplyAll();
  Propose({kSlotA | kSlotB, kSlotB});
  EXPECT_EQ(Touches(mvcc::LeaseRevokeOp{1}), kSlotB);
  ApplyAll();
  EXPECT_EQ(Touches(mvcc::LeaseRevokeOp{1}), 0U);
}

TEST_F(LeaseAuthorityTest, AHotPrefixGetsNoLeaseForAtMostOneDuration) {
  const auto write = [this](int writes_per_duration) {
    for (int i = 0; i < 100; ++i) {
      now_ += list_->duration / writes_per_duration;
      Propose({kSlotA});
      ApplyAll();
    }
  };
  write(8);
  EXPECT_TRUE(Creates());
  write(10);
  EXPECT_FALSE(Creates());
  EXPECT_TRUE(Creates(1));
  now_ += list_->duration;
  EXPECT_TRUE(Creates());
}

}  // namespace
}  // namespace coppice::voter
