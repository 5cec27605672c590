#include "common/replica/read_lease/grantor.h"

#include <gtest/gtest.h>

#include <utility>
#include <variant>
#include <vector>

#include "common/replica/testing/leased_prefixes.h"

namespace coppice::replica {
namespace {

// At the start, child 1 has just been granted slot 0 for one second, in epoch 1.
class LeaseGrantorTest : public testing::Test {
 protected:
  using Sent = std::vector<ToHolder>;

  LeaseGrantorTest() {
    Extend();
    EXPECT_EQ(From(1, Request()), GrantOf(1, kSecond));
  }
  ReadLeaseRequest Request() const { return {7, list_->version, {PrefixUse{0}}}; }
  static Sent GrantOf(std::uint64_t epoch, Micros length) {
    return {ReadLeaseGrant{epoch, 7, {{0, Index(5), length}}}};
  }
  Sent Step(PrefixSet recall = 0, bool extended = false) {
    std::vector<ToChild> out;
    grantor_.Step(now_, {*list_, leases_, extended, recall}, out);
    Sent sent;
    for (ToChild& each : out) sent.push_back(std::move(each.message));
    return sent;
  }
  Sent From(std::uint64_t child, ToGrantor message) {
    return From({child, std::move(message), NodeId(child), child == 1 ? "l1" : ""});
  }
  Sent From(FromChild from) {
    grantor_.Receive(now_, *list_, std::move(from));
    return Step();
  }
  Sent Extend() {
    leases_[0] = {Index(5), {now_, kSecond}};
    return Step(0, true);
  }
  Sent Recall() {
    leases_[0] = {};
    return Step(kSlotA);
  }

  Time now_ = 10 * kSecond;
  const LeasedPrefixesPtr list_ = ListOf();
  ReadLeaseSlots leases_{};
  LeaseGrantor grantor_;
};

TEST_F(LeaseGrantorTest, ExtensionsArePushedUntilTheRequestLapses) {
  EXPECT_EQ(From(1, Request()), Sent()) << "there is nothing new to grant";
  now_ += 1100 * kMillisecond;
  EXPECT_EQ(Extend(), GrantOf(2, 2 * kSecond));
  now_ += 400 * kMillisecond;
  EXPECT_EQ(Extend(), Sent());
  EXPECT_EQ(grantor_.wanted(), 0U);
}

TEST_F(LeaseGrantorTest, ALaterRequestGetsOnlyWhatIsLeftOfTheLease) {
  now_ += 450 * kMillisecond;
  EXPECT_EQ(From(2, Request()), GrantOf(1, kSecond / 2));
  now_ += 450 * kMillisecond;
  EXPECT_EQ(From(3, Request()), Sent());
}

TEST_F(LeaseGrantorTest, ARequestForAnotherListOrAnUnlistedSlotGetsNothing) {
  EXPECT_EQ(From(2, ReadLeaseRequest{7, list_->version + 1, {PrefixUse{0}}}), Sent());
  EXPECT_EQ(From(3, ReadLeaseRequest{7, list_->version, {PrefixUse{2}}}), Sent());
  EXPECT_EQ(grantor_.wanted(), kSlotA);
}

TEST_F(LeaseGrantorTest, ARecallIsSentOnceAndOnlyItsConnectionCanAnswerIt) {
  EXPECT_EQ(Recall(), (Sent{ReadLeaseRecall{2, kSlotA}}));
  EXPECT_EQ(Recall(), Sent());
  From(2, Request());
  From(2, ReadLeaseRelease{2, kSlotA});
  From(1, ReadLeaseRelease{2, 0});
  EXPECT_EQ(grantor_.lent(), kSlotA);
  From(1, ReadLeaseRelease{2, kSlotA});
  EXPECT_EQ(grantor_.lent(), 0U);
}

TEST_F(LeaseGrantorTest, AReleaseThatCrossedANewerGrantDoesNotEndIt) {
  now_ += 110 * kMillisecond;
  EXPECT_EQ(Extend(), GrantOf(2, 1100 * kMillisecond));
  leases_[0] = {};
  From(1, ReadLeaseRelease{1, kSlotA});
  EXPECT_EQ(grantor_.lent(), kSlotA);
}

TEST_F(LeaseGrantorTest, ADisconnectDoesNotEndAGrantButExpiryDoes) {
  From(1, ReadLeaseLinkLost{});
  EXPECT_EQ(Recall(), Sent());
  EXPECT_EQ(grantor_.NextDeadline(), now_ + 1100 * kMillisecond);
  now_ += 1100 * kMillisecond - 1;
  Recall();
  EXPECT_EQ(grantor_.lent(), kSlotA);
  ++now_;
  Recall();
  EXPECT_EQ(grantor_.lent(), 0U);
  EXPECT_EQ(grantor_.NextDeadline(), kNever);
}

TEST_F(LeaseGrantorTest, ABarFollowsTheNodeAndItsNameToNewConnections) {
  From(1, ReadLeaseLinkLost{});
  Recall();
  now_ += 1100 * kMillisecond;
  Recall();
  now_ += 5 * list_->duration - 1;
  Extend();
  EXPECT_EQ(From({2, Request(), NodeId(1), ""}), Sent()) << "it has restarted";
  EXPECT_EQ(From({3, Request(), NodeId(8), "l1"}), Sent()) << "without its data";
  EXPECT_EQ(From({4, Request(), NodeId(9), ""}).size(), 1U);
  ++now_;
  EXPECT_EQ(From({2, Request(), NodeId(1), "l1"}).size(), 2U);
}

}  // namespace
}  // namespace coppice::replica
