#include "proxy/routing/backend_table.h"

#include <gtest/gtest.h>

#include "proxy/testing/routing_fixture.h"

namespace coppice::proxy {
namespace {

TEST_F(RoutingTest, HasNothingToChooseBeforeAnyoneSpoke) {
  EXPECT_EQ(Read(Linearizable()), std::nullopt);
  table.Add();
  EXPECT_EQ(Read(Linearizable()), std::nullopt);
  EXPECT_EQ(ChooseForWrite(table), std::nullopt);
}

TEST_F(RoutingTest, ANodeTakesAsManyReadsAsItReports) {
  const BackendId learner = Learner(9);
  NodeState state = State(learner);
  state.reads_max = 256;
  Say(learner, state);
  table[learner].reads = 255;
  EXPECT_TRUE(table[learner].has_room());
  table[learner].reads = 256;
  EXPECT_FALSE(table[learner].has_room());
}

TEST_F(RoutingTest, WhatIsBelievedOfStalenessGrowsWithTimeSinceTheReport) {
  const BackendId learner = Learner(8);
  NextTurn(90 * kMillisecond);
  EXPECT_EQ(table[learner].staleness(), 110 * kMillisecond);
}

TEST_F(RoutingTest, WhatOneSaidOfALeaderIsTrueForThreeElectionTimeouts) {
  const BackendId voter = Voter(1);
  EXPECT_TRUE(table[voter].heard_lately());
  NextTurn(3 * kSecond);
  EXPECT_TRUE(table[voter].heard_lately());
  NextTurn();
  EXPECT_FALSE(table[voter].heard_lately());
  Say(voter, State(voter));
  table.Down(voter);
  EXPECT_FALSE(table[voter].heard_lately());
}

TEST_F(RoutingTest, TheNearerLearnerComesFirst) {
  const BackendId far = Learner(8);
  const BackendId near = Learner(9);
  table[far].round_trip = 30 * kMillisecond;
  table[near].round_trip = 600;
  NextTurn();
  EXPECT_EQ(Read(Linearizable()), near);
  table[far].round_trip = 900;
  NextTurn();
  EXPECT_EQ(Read(Linearizable()), far) << "both are below a millisecond";
}

TEST_F(RoutingTest, ARemovedOnesPlaceIsUsedAgain) {
  const BackendId a = Learner(8);
  table.Remove(a);
  EXPECT_EQ(Read(Linearizable()), std::nullopt);
  EXPECT_EQ(Learner(9), a);
  EXPECT_EQ(Read(Linearizable()), a);
}

TEST_F(RoutingTest, ArrivingBytesKeepABackendAliveAndSilenceEndsReadiness) {
  Backend& learner = table[Learner(8)];
  learner.heard_at = now + 10 * kSecond;
  NextTurn(10 * kSecond);
  EXPECT_TRUE(learner.serves() && learner.knows_leader() && learner.heard_lately());
  NextTurn(4 * kSecond);
  EXPECT_FALSE(learner.serves() || learner.knows_leader() || learner.heard_lately());
}

}  // namespace
}  // namespace coppice::proxy
