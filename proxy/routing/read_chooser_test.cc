#include "proxy/routing/read_chooser.h"

#include <gtest/gtest.h>

#include <map>

#include "proxy/testing/routing_fixture.h"

namespace coppice::proxy {
namespace {

TEST_F(RoutingTest, ReadsOfEachModeGoToLearners) {
  Voter(1);
  const BackendId learner = Learner(9);
  EXPECT_EQ(Read(Linearizable()), learner);
  EXPECT_EQ(Read(Bounded(kSecond)), learner);
  EXPECT_EQ(Read(Serializable()), learner);
}

TEST_F(RoutingTest, ReadsFillLearnersThenFollowersThenTheLeader) {
  const BackendId leader = Voter(1);
  const BackendId follower = Voter(2);
  const BackendId learner = Learner(9);
  const BackendId other = Learner(8);
  for (const BackendId id : {other, learner, follower, leader}) {
    EXPECT_EQ(Fill(), id);
  }
  EXPECT_EQ(reads.spilled(), 3U);
  const BackendId first = *Read(Linearizable());
  EXPECT_EQ(first, other) << "where it is to wait";
  EXPECT_FALSE(table[first].has_room());
  table[follower].reads = 10;
  EXPECT_EQ(Read(Linearizable()), follower);
  EXPECT_EQ(Read(Bounded(kSecond)), follower);
  EXPECT_EQ(Read(Serializable()), follower);
  EXPECT_EQ(reads.came_back(), 0U);
  table[other].reads = 0;
  EXPECT_EQ(Read(Serializable()), other);
  EXPECT_EQ(reads.came_back(), 1U);
}

TEST_F(RoutingTest, ABusyLeaderGetsReadsOnlyIfNoOtherNodeServes) {
  const BackendId leader = Voter(1);
  const BackendId follower = Voter(2);
  table[leader].state.busy = 50;
  EXPECT_EQ(Fill(), follower);
  EXPECT_EQ(Read(Bounded(kSecond)), follower) << "where it is to wait";
  table.Down(follower);
  EXPECT_EQ(Read(Bounded(kSecond)), leader);
}

TEST_F(RoutingTest, SaysOnceThatReadsLackRoomAtLearners) {
  const BackendId learner = Learner(8);
  Learner(9);
  Voter(2);
  Fill();
  EXPECT_NE(Read(Linearizable()), learner);
  EXPECT_FALSE(reads.TakeLackOfRoom()) << "another learner has room";
  Fill();
  Read(Linearizable());  // a voter gets it
  EXPECT_TRUE(reads.TakeLackOfRoom());
  EXPECT_FALSE(reads.TakeLackOfRoom());
  Fill();
  NextTurn();
  Read(Linearizable());  // nobody has room
  EXPECT_TRUE(reads.TakeLackOfRoom());
}

TEST_F(RoutingTest, ReadsThatPassLearnersForOtherReasonsLackNoRoom) {
  const BackendId learner = Learner(8);
  const BackendId voter = Voter(2);
  SayStaleness(learner, 10 * kSecond);
  EXPECT_EQ(Read(Linearizable()), voter);
  EXPECT_FALSE(reads.TakeLackOfRoom());
}

TEST_F(RoutingTest, OnlyReadsTakeTheRoomOfReads) {
  const BackendId leader = Voter(1);
  table[leader].requests = 10'000;
  EXPECT_TRUE(table[*Read(Linearizable())].has_room());
}

TEST_F(RoutingTest, ReadsGoToVotersWithoutAUsableLearner) {
  const BackendId voter = Voter(1);
  const BackendId learner = Learner(9);
  table.Down(learner);
  EXPECT_EQ(Read(Linearizable()), voter);
}

TEST_F(RoutingTest, OneThatIsNotReadyOrDrainsGetsNothingThatMustBeFresh) {
  const BackendId first = Learner(8);
  const BackendId second = Learner(9);
  NodeState state = State(first);
  state.ready = false;
  Say(first, state);
  EXPECT_EQ(Read(Linearizable()), second);
  state.ready = true;
  state.draining = true;
  Say(first, state);
  NextTurn();
  EXPECT_EQ(Read(Linearizable()), second);
  table[second].state.draining = true;
  NextTurn();
  EXPECT_EQ(Read(Linearizable()), std::nullopt);
}

TEST_F(RoutingTest, ABoundedReadGoesWhereALinearizableOneGoes) {
  const BackendId stale = Learner(8);
  SayStaleness(stale, 400 * kMillisecond);
  Learner(9);
  EXPECT_EQ(Read(Linearizable()), stale);
  EXPECT_EQ(Read(Bounded(200 * kMillisecond)), stale);
}

TEST_F(RoutingTest, ABoundThatNobodyMeetsIsForALearnerAllTheSame) {
  Voter(1);
  const BackendId learner = Learner(9);
  EXPECT_EQ(Read(Bounded(kMillisecond)), learner);
}

TEST_F(RoutingTest, AMinimumRevisionPrefersALearnerThatHasIt) {
  const BackendId behind = Learner(8);
  const BackendId ahead = Learner(9);
  NodeState state = State(ahead);
  state.revision = 200;
  Say(ahead, state);
  for (int i = 0; i < 20; ++i) {
    NextTurn();
    EXPECT_EQ(Read(AtLeast(150)), ahead);
  }
  table.Down(ahead);
  EXPECT_EQ(Read(AtLeast(150)), behind);
}

TEST_F(RoutingTest, ALearnerThatIsCutOffComesAfterTheVoters) {
  const BackendId voter = Voter(1);
  const BackendId cut_off = Learner(9);
  NodeState state = State(cut_off);
  state.staleness = 5 * kSecond;
  Say(cut_off, state);
  EXPECT_EQ(Read(Linearizable()), voter);
  EXPECT_EQ(Read(Bounded(kSecond)), voter);
  EXPECT_EQ(Read(Serializable()), voter);
  SayStaleness(voter, 5 * kSecond);
  EXPECT_EQ(Read(Linearizable()), voter) << "it hears of a leader first";
  table.Down(voter);
  EXPECT_EQ(Read(Linearizable()), cut_off);
}

// Without a quorum voters know no leader, and after a while learners are no longer ready either.
TEST_F(RoutingTest, WithoutAQuorumWhatMayBeStaleIsServedAllTheSame) {
  const BackendId voter = Voter(1);
  const BackendId learner = Learner(9);
  for (const BackendId id : {voter, learner}) {
    NodeState state = State(id);
    state.ready = false;
    state.leader = NodeId(0);
    state.staleness = 6 * kSecond;
    Say(id, state);
  }
  EXPECT_EQ(Read(Serializable()), learner);
  EXPECT_EQ(Read({.mode = ReadMode::kSerializable, .min_revision = 100}), learner);
  EXPECT_EQ(Read(Bounded(60 * kSecond)), learner);
  EXPECT_EQ(ChooseForWatch(table, {.hash = 1}), learner)
      << "a watch moves once there is a fresher one";
  EXPECT_EQ(Read(Linearizable()), std::nullopt);
  EXPECT_EQ(Read(Bounded(5 * kSecond)), std::nullopt) << "its bound is not met";
  EXPECT_EQ(Read(AtLeast(101)), std::nullopt);
  EXPECT_EQ(ChooseForWatch(table, FresherThan(learner)), std::nullopt);
  EXPECT_EQ(ChooseForWrite(table), std::nullopt);
  const BackendId ready = Voter(2);
  EXPECT_EQ(Read(Serializable()), ready);
  table.Down(ready);
  table.Down(learner);
  EXPECT_EQ(Read(Serializable()), voter);
  SayStaleness(voter, -1);
  EXPECT_EQ(Read(Serializable()), std::nullopt) << "nobody ever confirmed what it has";
}

TEST_F(RoutingTest, OneThatFellSilentGetsNothingWhileAnotherSpeaks) {
  const BackendId hung = Learner(8);
  NextTurn(1100 * kMillisecond);
  EXPECT_EQ(Read(Linearizable()), hung);
  EXPECT_TRUE(table[hung].silent);
  const BackendId voter = Voter(1);
  EXPECT_EQ(Read(Linearizable()), voter);
}

TEST_F(RoutingTest, WhileASlowEtcdLeavesAllUnreadyReadsWaitAtTheLeader) {
  const BackendId leader = Voter(1);
  const BackendId learner = Learner(9);
  for (const BackendId id : {leader, Voter(2), learner}) {
    NodeState state = State(id);
    state.ready = false;
    state.has_state = true;
    state.staleness = 6 * kSecond;
    Say(id, state);
  }
  EXPECT_EQ(Read(Linearizable()), std::nullopt) << "it is not attached";
  table[leader].state.attached = table[learner].state.attached = true;
  EXPECT_EQ(Read(Linearizable()), leader);
  EXPECT_EQ(Read(Bounded(kSecond)), leader);
  EXPECT_EQ(Read(Serializable()), learner);
  EXPECT_EQ(Read({.require_leader = true}), std::nullopt);
  table[leader].state.has_state = false;
  EXPECT_EQ(Read(Linearizable()), std::nullopt) << "it loads a snapshot of etcd";
  table[leader].state.has_state = true;
  NextTurn(2 * BackendTable::kSilenceMax);
  EXPECT_EQ(Read(Linearizable()), std::nullopt) << "it is silent";
}

TEST_F(RoutingTest, WithoutAQuorumABackupGoesToTheNodeThatHasAppliedMost) {
  const auto restarted = [&](BackendId backend, std::uint64_t applied) {
    NodeState state = State(backend);
    state.ready = false;
    state.staleness = -1;
    state.applied = Index(applied);
    Say(backend, state);
    return reads.ChooseForBackup({}) == backend;
  };
  EXPECT_FALSE(restarted(Learner(7), 0)) << "it has no state";
  EXPECT_TRUE(restarted(Learner(8), 50));
  EXPECT_TRUE(restarted(Voter(2), 60));
  EXPECT_FALSE(restarted(Learner(9), 55));
  const BackendId fresh = Voter(1);
  EXPECT_EQ(reads.ChooseForBackup({}), fresh);
}

TEST_F(RoutingTest, LoopsWithNothingInFlightFavorFastNodesWithoutAllPickingOne) {
  for (const Micros latency : {1000, 1100, 5000}) Learner(latency);
  for (const BackendId id : {0, 1, 2}) table[id].costly_latency = State(id).id.value();
  std::map<BackendId, int> picks;
  for (int i = 0; i < 1000; ++i) ++picks[*Read({.costly = true})];
  EXPECT_GT(picks[0], 350);
  EXPECT_GT(picks[1], 350);
  EXPECT_NEAR(picks[2], 80, 50);
}

TEST_F(RoutingTest, ALoadedLearnerSharesEvenTheReadsOfLoopsWithNothingInFlight) {
  for (const int id : {7, 8, 9}) Learner(id);
  table[0].state.busy = 60;
  std::map<BackendId, int> picks;
  for (int i = 0; i < 900; ++i) ++picks[*Read({})];
  for (const BackendId id : {0, 1, 2}) EXPECT_NEAR(picks[id], 300, 60);
}

TEST_F(RoutingTest, ATurnsReadsAreSharedInBatchesThatRespectTheGrants) {
  for (const int id : {8, 9}) table[Learner(id)].state.busy = 70;
  const auto send = [this](int count) {
    for (int i = 0; i < count; ++i) ++table[*reads.Choose({})].reads;
    return std::max(table[0].reads, table[1].reads);
  };
  EXPECT_EQ(send(64), 64U);
  EXPECT_EQ(send(64), 64U);
  EXPECT_EQ(send(72), 100U);
}

TEST_F(RoutingTest, LearnersThatWritesKeepBusyDoNotMakeAnIdleLoopWantMore) {
  for (const int id : {8, 9}) table[Learner(id)].state.busy = 70;
  ++table[*Read({})].reads;
  ++table[*Read({})].reads;
  EXPECT_FALSE(reads.TakeLackOfRoom());
  Read({});
  EXPECT_TRUE(reads.TakeLackOfRoom());
}

}  // namespace
}  // namespace coppice::proxy
