#include "proxy/routing/write_chooser.h"

#include <gtest/gtest.h>

#include "proxy/testing/routing_fixture.h"

namespace coppice::proxy {
namespace {

TEST_F(RoutingTest, WritesGoToTheVoterThatSaysItLeads) {
  Learner(9);
  const BackendId leader = Voter(1);
  Voter(2);
  EXPECT_EQ(ChooseForWrite(table), leader);
}

TEST_F(RoutingTest, ASlowLeaderGetsTheWritesButNoLinearizableRead) {
  const BackendId leader = Voter(1);
  const BackendId follower = Voter(2);
  NodeState state = State(leader);
  state.ready = false;
  state.slow = true;
  Say(leader, state);
  EXPECT_EQ(ChooseForWrite(table), leader);
  table.Down(follower);
  EXPECT_EQ(Read(Linearizable()), std::nullopt);
}

TEST_F(RoutingTest, OfTwoThatSayTheyLeadTheHigherTermIsRight) {
  const BackendId old_leader = Voter(1);
  const BackendId new_leader = Voter(2);
  NodeState state = State(new_leader);
  state.leader = NodeId(2);
  state.term = Term(6);
  Say(new_leader, state);
  EXPECT_EQ(ChooseForWrite(table), new_leader);
  EXPECT_NE(ChooseForWrite(table), old_leader);
}

TEST_F(RoutingTest, WithoutTheLeadersConnectionAVoterForwards) {
  Learner(9);
  const BackendId leader = Voter(1);
  const BackendId follower = Voter(2);
  table.Down(leader);
  EXPECT_EQ(ChooseForWrite(table), follower);
}

TEST_F(RoutingTest, WithoutVotersALearnerForwards) {
  const BackendId learner = Learner(9);
  EXPECT_EQ(ChooseForWrite(table), learner);
}

TEST_F(RoutingTest, WhileNobodyKnowsALeaderWritesWait) {
  const BackendId voter = Voter(2);
  NodeState state = State(voter);
  state.leader = NodeId(0);
  Say(voter, state);
  EXPECT_EQ(ChooseForWrite(table), std::nullopt);
}

TEST_F(RoutingTest, AWriteThatWasRefusedGoesToAnotherIfThereIsOne) {
  const BackendId leader = Voter(1);
  EXPECT_EQ(ChooseForWrite(table, leader), leader);
  const BackendId follower = Voter(2);
  EXPECT_EQ(ChooseForWrite(table, leader), follower);
}

TEST_F(RoutingTest, ANodeThatForwardsIsNotLeftBehindBetweenTwoReports) {
  const BackendId deposed = Voter(1);
  const BackendId elected = Voter(2);
  const BackendId learner = Learner(8);
  NextTurn(499 * kMillisecond);
  EXPECT_FALSE(LeftBehind(table, deposed));
  NodeState state = State(elected);
  state.leader = state.id;
  state.term = Term(6);
  Say(elected, state);
  EXPECT_TRUE(LeftBehind(table, deposed));
  EXPECT_FALSE(LeftBehind(table, learner));
  NextTurn(600 * kMillisecond);
  EXPECT_TRUE(LeftBehind(table, learner));
  EXPECT_FALSE(LeftBehind(table, elected));
}

}  // namespace
}  // namespace coppice::proxy
