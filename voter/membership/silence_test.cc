#include "voter/membership/silence.h"

#include <gtest/gtest.h>

namespace coppice::voter {
namespace {

class SilenceTest : public testing::Test {
 protected:
  void Lead(Term term, Micros time) {
    silence_.Step(now_, term);
    for (const Time end = now_ + time; now_ < end;) silence_.Step(now_ += kSecond / 10, term);
  }

  const NodeId member_{2};
  Silence silence_{kSecond};
  Time now_ = 1000 * kSecond;
};

TEST_F(SilenceTest, CountsFromTheLastMessage) {
  Lead(Term(1), 5 * kSecond);
  EXPECT_EQ(silence_.Of(member_), 5 * kSecond);
  silence_.Heard(member_);
  EXPECT_TRUE(silence_.IsLive(member_));
  Lead(Term(1), 2 * kSecond);
  EXPECT_EQ(silence_.Of(member_), 2 * kSecond);
  EXPECT_FALSE(silence_.IsLive(member_));
}

TEST_F(SilenceTest, StartsOverInEachTerm) {
  Lead(Term(), 100 * kSecond);
  EXPECT_EQ(silence_.Of(member_), 0);
  Lead(Term(1), 50 * kSecond);
  silence_.Heard(NodeId(3));
  Lead(Term(3), 0);
  EXPECT_EQ(silence_.Of(member_), 0);
  EXPECT_FALSE(silence_.IsLive(NodeId(3))) << "not heard in this term";
}

TEST_F(SilenceTest, DoesNotCountAPauseOfTheLeader) {
  Lead(Term(1), kSecond);
  silence_.Heard(member_);
  silence_.Step(now_ + 100 * kSecond, Term(1));
  EXPECT_EQ(silence_.Of(member_), kSecond);
  EXPECT_FALSE(silence_.IsLive(member_));
}

}  // namespace
}  // namespace coppice::voter
