#include <gtest/gtest.h>

#include "voter/raft/testing/core_fixture.h"

namespace coppice::raft {
namespace {

TEST_F(CoreTest, AWitnessAndTheLeaderAreAQuorumOfThree) {
  Lead(3);
  Step(ReadRoundRequest{.id = 7, .witness = NodeId(2), .witness_term = Term(1)});
  const Output out = Take();
  ASSERT_EQ(out.reads.size(), 1U);
  EXPECT_TRUE(out.send_now.empty());
}

TEST_F(CoreTest, AWitnessSavesOneQuestionOfFiveAndConfirmsOnlyItsOwnRead) {
  Lead(5);
  Step(ReadRoundRequest{.id = 6});
  Take();
  Step(ReadRoundRequest{.id = 7, .witness = NodeId(2), .witness_term = Term(1)});
  const Output asked = Take();
  EXPECT_TRUE(asked.reads.empty());
  ASSERT_EQ(asked.send_now.size(), 1U);
  ASSERT_NE(asked.send_now[0].to, NodeId(2));
  Accept(asked.send_now[0].to.value(), 1, 2);
  const Output out = Take();
  ASSERT_EQ(out.reads.size(), 1U);
  EXPECT_EQ(out.reads[0].id, 7U);
}

TEST_F(CoreTest, AWitnessIsNotCountedTwice) {
  Lead(5);
  Step(ReadRoundRequest{.id = 7, .witness = NodeId(2), .witness_term = Term(1)});
  Accept(2, 1, 1);
  EXPECT_TRUE(Take().reads.empty());
}

TEST_F(CoreTest, AWitnessOfAnotherTermOrWithoutAVoteDoesNotCount) {
  Lead(3);
  Step(ReadRoundRequest{.id = 7, .witness = NodeId(2), .witness_term = Term(2)});
  Step(ReadRoundRequest{.id = 8, .witness = NodeId(9), .witness_term = Term(1)});
  EXPECT_TRUE(Take().reads.empty());
}

}  // namespace
}  // namespace coppice::raft
