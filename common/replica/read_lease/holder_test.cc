#include "common/replica/read_lease/holder.h"

#include <gtest/gtest.h>

#include <optional>

#include "common/replica/testing/leased_prefixes.h"

namespace coppice::replica {
namespace {

class LeaseHolderTest : public testing::Test {
 protected:
  // A grant of one second for slot 0 arrives.
  void Granted(std::uint64_t epoch, std::uint64_t request) {
    holder_.Receive(now_, ReadLeaseGrant{epoch, request, {{0, Index(5), kSecond}}});
  }
  Time UsableUntil() const { return holder_.leases()[0].validity.UsableUntil(); }

  Time now_ = 10 * kSecond;
  LeaseHolder holder_;
  const std::uint64_t first_ = holder_.NextRequest(now_);
};

TEST_F(LeaseHolderTest, ALateGrantCountsFromItsOwnRequestAndShortensNothing) {
  const std::uint64_t second = holder_.NextRequest(now_ += 5 * kSecond);
  Granted(1, first_);
  EXPECT_EQ(UsableUntil(), 10'900 * kMillisecond);
  Granted(2, second);
  Granted(3, first_);
  EXPECT_EQ(UsableUntil(), 15'900 * kMillisecond);
}

TEST_F(LeaseHolderTest, AGrantForAForgottenOrUnknownRequestIsIgnored) {
  Granted(1, 0);
  Granted(2, first_ + 1);
  for (int i = 0; i < 8; ++i) holder_.NextRequest(now_);
  Granted(3, first_);
  EXPECT_EQ(holder_.held(), 0U);
}

TEST_F(LeaseHolderTest, ALeaseOutlivesTheConnectionButARequestDoesNot) {
  Granted(1, first_);
  const std::uint64_t second = holder_.NextRequest(now_ += kSecond / 2);
  holder_.Receive(now_, ReadLeaseLinkLost{});
  Granted(1, second);
  EXPECT_EQ(UsableUntil(), 10'900 * kMillisecond);
}

TEST_F(LeaseHolderTest, LeasesAndRequestsEndWithTheList) {
  Granted(1, first_);
  holder_.ListChanged();
  Granted(2, first_);
  EXPECT_EQ(UsableUntil(), 0);
}

TEST_F(LeaseHolderTest, ARecallIsAnsweredAtOnceButReleasedOnlyAfterTheChildren) {
  Granted(1, first_);
  holder_.Receive(now_, ReadLeaseRecall{2, kSlotA});
  EXPECT_EQ(UsableUntil(), 0);
  EXPECT_EQ(holder_.TakeRelease(kSlotA), (ReadLeaseRelease{2, 0}));
  EXPECT_EQ(holder_.TakeRelease(kSlotA), std::nullopt);
  EXPECT_EQ(holder_.TakeRelease(kSlotB), (ReadLeaseRelease{2, kSlotA}));
  EXPECT_EQ(holder_.TakeRelease(0), std::nullopt);
}

TEST_F(LeaseHolderTest, AnOwedReleaseIsDroppedByANewGrantOrANewConnection) {
  holder_.Receive(now_, ReadLeaseRecall{1, kSlotA | kSlotB});
  Granted(2, first_);
  EXPECT_EQ(holder_.recalled(), kSlotB);
  holder_.Receive(now_, ReadLeaseLinkLost{});
  EXPECT_EQ(holder_.TakeRelease(0), std::nullopt);
}

TEST_F(LeaseHolderTest, DrainingAlsoReleasesTheGrantsThatAreOnTheirWay) {
  Granted(1, first_);
  holder_.Drain();
  EXPECT_EQ(holder_.TakeRelease(kSlotA), (ReadLeaseRelease{kEveryEpoch, ~kSlotA}));
  EXPECT_EQ(holder_.TakeRelease(0), (ReadLeaseRelease{kEveryEpoch, kSlotA}));
  Granted(2, first_);
  EXPECT_EQ(UsableUntil(), 0);
}

}  // namespace
}  // namespace coppice::replica
