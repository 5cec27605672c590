#include "voter/leader_contact.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

namespace coppice::voter {
namespace {

struct LeaderContactTest : testing::Test {
  const LeaderContact judge{kSecond, kSecond};
  node::ContactEvidence in{.now = 10 * kSecond,
                           .knows_leader = true,
                           .connected = true,
                           .confirmed_at = 10 * kSecond,
                           .caught_up = true};
};

TEST_F(LeaderContactTest, AVoterIsCutOffFourSecondsAfterItsLastRound) {
  EXPECT_TRUE(judge(in).current);
  EXPECT_EQ(judge(in).changes_at, 14 * kSecond);
  in.now = 14 * kSecond;
  EXPECT_FALSE(judge(in).current);
  EXPECT_THAT(judge(in).cut_off, testing::HasSubstr("ReadIndex"));
  EXPECT_EQ(judge(in).changes_at, kNever);
}

TEST_F(LeaderContactTest, OnlyAFollowerNeedsToForwardWrites) {
  in.forwarding_down_since = 6 * kSecond;
  EXPECT_THAT(judge(in).cut_off, testing::HasSubstr("to forward writes"));
  in.leads = true;
  EXPECT_TRUE(judge(in).current);
}

}  // namespace
}  // namespace coppice::voter
