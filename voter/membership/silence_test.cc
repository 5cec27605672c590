#include "voter/membership/silence.h"

#include <gtest/gtest.h>

namespace coppice::voter {
namespace {

class SilenceTest : public testing::Test {
 protected:
  void Lead(Micros time) {
    silence_.Step(now_);
    for (const Time end = now_ + time; now_ < end;) silence_.Step(now_ += kSecond / 10);
  }

  const NodeId member_{2};
  Time now_ = 1000 * kSecond;
  Silence silence_{now_, kSecond};
};

TEST_F(SilenceTest, CountsFromTheLastMessage) {
  Lead(5 * kSecond);
  EXPECT_EQ(silence_.Of(member_), 5 * kSecond);
  silence_.Heard(member_);
  EXPECT_TRUE(silence_.IsLive(member_));
  Lead(2 * kSecond);
  EXPECT_EQ(silence_.Of(member_), 2 * kSecond);
  EXPECT_FALSE(silence_.IsLive(member_));
}

TEST_F(SilenceTest, StartsAtZeroWithNobodyHeard) {
  Lead(0);
  EXPECT_EQ(silence_.Of(member_), 0);
  EXPECT_FALSE(silence_.IsLive(member_));
}

TEST_F(SilenceTest, DoesNotCountAPauseOfTheLeader) {
  Lead(kSecond);
  silence_.Heard(member_);
  silence_.Step(now_ + 100 * kSecond);
  EXPECT_EQ(silence_.Of(member_), kSecond);
  EXPECT_FALSE(silence_.IsLive(member_));
}

}  // namespace
}  // namespace coppice::voter
