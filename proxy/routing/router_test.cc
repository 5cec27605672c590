#include "proxy/routing/router.h"

#include <gtest/gtest.h>

#include <map>
#include <string>
#include <vector>

#include "common/base/rng.h"

namespace coppice::proxy {
namespace {

using replica::NodeState;

constexpr Time kStart = 1000 * kSecond;

// A router and what its backends say of themselves.
class RouterTest : public testing::Test {
 protected:
  RouterTest() { router.BeginTurn(now); }

  BackendId AddNode(std::uint64_t id, NodeRole role) {
    const BackendId backend = router.Add();
    router.Up(backend);
    NodeState state;
    state.id = NodeId(id);
    state.role = role;
    state.ready = true;
    state.leader = NodeId(1);
    state.term = Term(5);
    state.revision = 100;
    state.staleness = 20 * kMillisecond;
    state.reads_max = 100;
    Say(backend, state);
    return backend;
  }
  BackendId Learner(std::uint64_t id) { return AddNode(id, NodeRole::kLearner); }
  BackendId Voter(std::uint64_t id) { return AddNode(id, NodeRole::kVoter); }
  void Say(BackendId backend, const NodeState& state) { router.Heard(backend, state, now); }
  void SayStaleness(BackendId backend, Micros staleness) {
    NodeState state = State(backend);
    state.staleness = staleness;
    Say(backend, state);
  }
  NodeState State(BackendId backend) { return *router.StateOf(backend); }
  // All say again what they said, as they do every 100 ms.
  void NextTurn(Micros after = kMillisecond) {
    now += after;
    router.BeginTurn(now);
  }

  // Takes all the room that the next choice has, and says who it was.
  BackendId Fill() {
    const BackendId chosen = *router.Choose(Linearizable());
    while (router.HasRoom(chosen)) router.Sent(chosen, /*read=*/true);
    return chosen;
  }

  static Want Write() { return {.leader = true}; }
  static Want Linearizable() { return {}; }
  static Want Bounded(Micros staleness) {
    return {.mode = ReadMode::kBounded, .max_staleness = staleness};
  }
  static Want AtLeast(Revision revision) {
    return {.mode = ReadMode::kBounded, .min_revision = revision};
  }
  static Want FresherThan(BackendId than) { return {.watch = 1, .fresher_than = than}; }
  static Want Serializable() { return {.mode = ReadMode::kSerializable}; }

  Time now = kStart;
  Router router{RouterOptions{}};
};

TEST_F(RouterTest, HasNothingToChooseBeforeAnyoneSpoke) {
  EXPECT_EQ(router.Choose(Linearizable()), std::nullopt);
  const BackendId silent = router.Add();
  router.Up(silent);
  EXPECT_EQ(router.Choose(Linearizable()), std::nullopt);
  EXPECT_EQ(router.Choose(Write()), std::nullopt);
}

TEST_F(RouterTest, WritesGoToTheVoterThatSaysItLeads) {
  Learner(9);
  const BackendId leader = Voter(1);
  Voter(2);
  EXPECT_EQ(router.Choose(Write()), leader);
}

TEST_F(RouterTest, OfTwoThatSayTheyLeadTheHigherTermIsRight) {
  const BackendId old_leader = Voter(1);
  const BackendId new_leader = Voter(2);
  NodeState state = State(new_leader);
  state.leader = NodeId(2);
  state.term = Term(6);
  Say(new_leader, state);
  EXPECT_EQ(router.Choose(Write()), new_leader);
  EXPECT_NE(router.Choose(Write()), old_leader);
}

TEST_F(RouterTest, WithoutTheLeadersConnectionAVoterForwards) {
  Learner(9);
  const BackendId leader = Voter(1);
  const BackendId follower = Voter(2);
  router.Down(leader);
  EXPECT_EQ(router.Choose(Write()), follower);
}

TEST_F(RouterTest, WithoutVotersALearnerForwards) {
  const BackendId learner = Learner(9);
  EXPECT_EQ(router.Choose(Write()), learner);
}

TEST_F(RouterTest, WhileNobodyKnowsALeaderWritesWait) {
  const BackendId voter = Voter(2);
  NodeState state = State(voter);
  state.leader = NodeId(0);
  Say(voter, state);
  EXPECT_EQ(router.Choose(Write()), std::nullopt);
}

TEST_F(RouterTest, AWriteThatWasRefusedGoesToAnotherIfThereIsOne) {
  const BackendId leader = Voter(1);
  EXPECT_EQ(router.Choose(Write(), leader), leader);
  const BackendId follower = Voter(2);
  EXPECT_EQ(router.Choose(Write(), leader), follower);
}

TEST_F(RouterTest, ReadsOfEachModeGoToLearners) {
  Voter(1);
  const BackendId learner = Learner(9);
  EXPECT_EQ(router.Choose(Linearizable()), learner);
  EXPECT_EQ(router.Choose(Bounded(kSecond)), learner);
  EXPECT_EQ(router.Choose(Serializable()), learner);
}

TEST_F(RouterTest, ReadsFillLearnersThenFollowersThenTheLeader) {
  const BackendId leader = Voter(1);
  const BackendId follower = Voter(2);
  const BackendId learner = Learner(9);
  const BackendId other = Learner(8);
  for (const BackendId id : {other, learner, follower, leader}) {
    EXPECT_EQ(Fill(), id);
  }
  EXPECT_EQ(router.spilled(), 3U);
  const BackendId first = *router.Choose(Linearizable());
  EXPECT_EQ(first, other) << "where it is to wait";
  EXPECT_FALSE(router.HasRoom(first));
  router.SetOutstanding(follower, 10, 10);
  EXPECT_EQ(router.Choose(Linearizable()), follower);
  EXPECT_EQ(router.Choose(Bounded(kSecond)), follower);
  EXPECT_EQ(router.Choose(Serializable()), follower);
  EXPECT_EQ(router.came_back(), 0U);
  router.SetOutstanding(other, 0, 0);
  EXPECT_EQ(router.Choose(Serializable()), other);
  EXPECT_EQ(router.came_back(), 1U);
}

TEST_F(RouterTest, SaysOnceThatReadsLackRoomAtLearners) {
  const BackendId learner = Learner(8);
  Learner(9);
  Voter(2);
  Fill();
  EXPECT_NE(router.Choose(Linearizable()), learner);
  EXPECT_FALSE(router.TakeLackOfRoom()) << "another learner has room";
  Fill();
  router.Choose(Linearizable());  // a voter gets it
  EXPECT_TRUE(router.TakeLackOfRoom());
  EXPECT_FALSE(router.TakeLackOfRoom());
  Fill();
  NextTurn();
  router.Choose(Linearizable());  // nobody has room
  EXPECT_TRUE(router.TakeLackOfRoom());
}

TEST_F(RouterTest, ReadsThatPassLearnersForOtherReasonsLackNoRoom) {
  const BackendId learner = Learner(8);
  const BackendId voter = Voter(2);
  SayStaleness(learner, 10 * kSecond);
  EXPECT_EQ(router.Choose(Linearizable()), voter);
  EXPECT_FALSE(router.TakeLackOfRoom());
}

TEST_F(RouterTest, OnlyReadsTakeTheRoomOfReads) {
  const BackendId leader = Voter(1);
  for (int i = 0; i < 10'000; ++i) router.Sent(leader, /*read=*/false);
  EXPECT_TRUE(router.HasRoom(*router.Choose(Linearizable())));
}

TEST_F(RouterTest, ANodeThatDoesNotSayHowManyReadsItTakesGets256) {
  const BackendId learner = Learner(9);
  NodeState state = State(learner);
  state.reads_max = 0;
  Say(learner, state);
  router.SetOutstanding(learner, 255, 255);
  EXPECT_TRUE(router.HasRoom(learner));
  router.SetOutstanding(learner, 256, 256);
  EXPECT_FALSE(router.HasRoom(learner));
}

TEST_F(RouterTest, ReadsGoToVotersWithoutAUsableLearner) {
  const BackendId voter = Voter(1);
  const BackendId learner = Learner(9);
  router.Down(learner);
  EXPECT_EQ(router.Choose(Linearizable()), voter);
}

TEST_F(RouterTest, OneThatIsNotReadyOrDrainsGetsNothingThatMustBeFresh) {
  const BackendId first = Learner(8);
  const BackendId second = Learner(9);
  NodeState state = State(first);
  state.ready = false;
  Say(first, state);
  EXPECT_EQ(router.Choose(Linearizable()), second);
  state.ready = true;
  state.draining = true;
  Say(first, state);
  NextTurn();
  EXPECT_EQ(router.Choose(Linearizable()), second);
  router.GoingAway(second);
  EXPECT_EQ(router.Choose(Linearizable()), std::nullopt);
}

TEST_F(RouterTest, ABoundedReadGoesWhereALinearizableOneGoes) {
  const BackendId stale = Learner(8);
  SayStaleness(stale, 400 * kMillisecond);
  Learner(9);
  EXPECT_EQ(router.Choose(Linearizable()), stale);
  EXPECT_EQ(router.Choose(Bounded(200 * kMillisecond)), stale);
}

TEST_F(RouterTest, WhatIsBelievedOfStalenessGrowsWithTimeSinceTheReport) {
  const BackendId learner = Learner(8);
  NextTurn(90 * kMillisecond);
  EXPECT_EQ(router.BelievedStaleness(learner), 110 * kMillisecond);
}

TEST_F(RouterTest, ABoundThatNobodyMeetsIsForALearnerAllTheSame) {
  Voter(1);
  const BackendId learner = Learner(9);
  EXPECT_EQ(router.Choose(Bounded(kMillisecond)), learner);
}

TEST_F(RouterTest, AMinimumRevisionPrefersALearnerThatHasIt) {
  const BackendId behind = Learner(8);
  const BackendId ahead = Learner(9);
  NodeState state = State(ahead);
  state.revision = 200;
  Say(ahead, state);
  for (int i = 0; i < 20; ++i) {
    NextTurn();
    EXPECT_EQ(router.Choose(AtLeast(150)), ahead);
  }
  router.Down(ahead);
  EXPECT_EQ(router.Choose(AtLeast(150)), behind);
}

TEST_F(RouterTest, ALearnerThatIsCutOffServesOnlyWhatMayBeStale) {
  const BackendId voter = Voter(1);
  const BackendId cut_off = Learner(9);
  NodeState state = State(cut_off);
  state.staleness = 5 * kSecond;
  Say(cut_off, state);
  EXPECT_EQ(router.Choose(Linearizable()), voter);
  EXPECT_EQ(router.Choose(Bounded(kSecond)), voter);
  EXPECT_EQ(router.Choose(Serializable()), cut_off);
  router.Down(voter);
  EXPECT_EQ(router.Choose(Linearizable()), cut_off);
}

// Without a quorum voters know no leader, and after a while learners are no longer ready either.
TEST_F(RouterTest, WithoutAQuorumWhatMayBeStaleIsServedAllTheSame) {
  const BackendId voter = Voter(1);
  const BackendId learner = Learner(9);
  for (const BackendId id : {voter, learner}) {
    NodeState state = State(id);
    state.ready = false;
    state.leader = NodeId(0);
    state.staleness = 6 * kSecond;
    Say(id, state);
  }
  EXPECT_EQ(router.Choose(Serializable()), learner);
  EXPECT_EQ(router.Choose({.mode = ReadMode::kSerializable, .min_revision = 100}), learner);
  EXPECT_EQ(router.Choose(Bounded(60 * kSecond)), voter) << "who hears of a leader first";
  EXPECT_EQ(router.Choose({.watch = 1}), learner) << "a watch moves once there is a fresher one";
  EXPECT_EQ(router.Choose(Linearizable()), std::nullopt);
  EXPECT_EQ(router.Choose(Bounded(5 * kSecond)), std::nullopt) << "its bound is not met";
  EXPECT_EQ(router.Choose(AtLeast(101)), std::nullopt);
  EXPECT_EQ(router.Choose(FresherThan(learner)), std::nullopt);
  EXPECT_EQ(router.Choose(Write()), std::nullopt);
  const BackendId ready = Voter(2);
  EXPECT_EQ(router.Choose(Serializable()), ready);
  router.Down(ready);
  router.Down(learner);
  EXPECT_EQ(router.Choose(Serializable()), voter);
  SayStaleness(voter, -1);
  EXPECT_EQ(router.Choose(Serializable()), std::nullopt) << "nobody ever confirmed what it has";
}

TEST_F(RouterTest, AWatchLeavesOneThatIsNotFreshOnlyForAFresherOne) {
  const BackendId stale = Learner(8);
  const BackendId staler = Learner(9);
  const BackendId voter = Voter(1);
  SayStaleness(stale, 4 * kSecond);
  SayStaleness(staler, 4400 * kMillisecond);
  SayStaleness(voter, 10 * kSecond);
  EXPECT_EQ(router.Choose(FresherThan(stale)), std::nullopt);
  EXPECT_EQ(router.Choose(FresherThan(staler)), std::nullopt) << "by less than reports jitter";
  EXPECT_EQ(router.Choose(FresherThan(voter)), stale) << "who is cut off, but less";
  SayStaleness(voter, 0);
  EXPECT_EQ(router.Choose(FresherThan(stale)), voter);
  SayStaleness(staler, 100 * kMillisecond);
  EXPECT_EQ(router.Choose(FresherThan(stale)), staler) << "a learner before a voter";
  SayStaleness(stale, -1);
  SayStaleness(staler, -1);
  EXPECT_EQ(router.Choose(FresherThan(stale)), voter);
}

TEST_F(RouterTest, AWatchLeavesOneThatDrainsForAnyThatIsFresh) {
  const BackendId drains = Learner(8);
  const BackendId other = Learner(9);
  NodeState state = State(drains);
  state.draining = true;
  state.staleness = 0;
  Say(drains, state);
  SayStaleness(other, 2 * kSecond);
  EXPECT_EQ(router.Choose(FresherThan(drains)), other);
  SayStaleness(other, 4 * kSecond);
  EXPECT_EQ(router.Choose(FresherThan(drains)), std::nullopt);
}

TEST_F(RouterTest, AWatchLeavesOneThatFellSilentForOneThatSpeaks) {
  const BackendId hung = Learner(8);
  NextTurn(1100 * kMillisecond);
  const BackendId other = Learner(9);
  EXPECT_EQ(router.Choose(FresherThan(hung)), other);
  EXPECT_EQ(router.Choose(FresherThan(other)), std::nullopt);
}

TEST_F(RouterTest, AWatchGoesToAVoterThatIsCutOffOnlyIfThereIsNobodyElse) {
  const BackendId cut_off = Voter(1);
  const BackendId voter = Voter(2);
  SayStaleness(cut_off, 4 * kSecond);
  for (int i = 0; i < 10; ++i) EXPECT_EQ(router.Choose({.watch = 1}), voter);
  router.Down(voter);
  EXPECT_EQ(router.Choose({.watch = 1}), cut_off);
}

TEST_F(RouterTest, OneThatFellSilentGetsNothingWhileAnotherSpeaks) {
  const BackendId hung = Learner(8);
  NextTurn(1100 * kMillisecond);
  EXPECT_EQ(router.Choose(Linearizable()), hung);
  EXPECT_TRUE(router.Silent(hung));
  const BackendId voter = Voter(1);
  EXPECT_EQ(router.Choose(Linearizable()), voter);
}

TEST_F(RouterTest, WhatOneSaidOfALeaderIsTrueForThreeElectionTimeouts) {
  const BackendId voter = Voter(1);
  EXPECT_TRUE(router.SpokeLately(voter));
  NextTurn(3 * kSecond);
  EXPECT_TRUE(router.SpokeLately(voter));
  NextTurn();
  EXPECT_FALSE(router.SpokeLately(voter));
  Say(voter, State(voter));
  router.Down(voter);
  EXPECT_FALSE(router.SpokeLately(voter));
}

TEST_F(RouterTest, TheNearerLearnerComesFirst) {
  const BackendId far = Learner(8);
  const BackendId near = Learner(9);
  router.SetRoundTrip(far, 30 * kMillisecond);
  router.SetRoundTrip(near, 600);
  EXPECT_EQ(router.Choose(Linearizable()), near);
  router.SetRoundTrip(far, 900);
  NextTurn();
  EXPECT_EQ(router.Choose(Linearizable()), far) << "both are below a millisecond";
}

TEST_F(RouterTest, AllProxiesChooseTheSameLearnerForARange) {
  Router other{RouterOptions{}};
  other.BeginTurn(now);
  std::map<BackendId, int> shares;
  std::vector<BackendId> theirs;
  for (const std::uint64_t id : {7, 8, 9, 10}) Learner(id);
  for (const BackendId id : {3, 2, 1, 0}) {  // connected in another order
    theirs.push_back(other.Add());
    other.Up(theirs.back());
    other.Heard(theirs.back(), State(id), now);
  }
  for (std::uint64_t range = 0; range < 1000; ++range) {
    const BackendId chosen = *router.Choose({.watch = range});
    ++shares[chosen];
    ASSERT_EQ(other.StateOf(*other.Choose({.watch = range}))->id, State(chosen).id);
  }
  for (const auto& [id, share] : shares) EXPECT_NEAR(share, 250, 50);
}

// Nodes' ids are random, keys are not: the hash alone has to make the shares even.
TEST_F(RouterTest, TenThousandWatchedRangesAreSharedEvenly) {
  constexpr int kLearners = 5;
  constexpr int kRanges = 10'000;
  Rng rng(1, 0);
  for (int i = 0; i < kLearners; ++i) Learner(rng.Next());
  const auto shares = [this](const auto& range_of) {
    std::map<BackendId, int> counts;
    for (int i = 0; i < kRanges; ++i) {
      ++counts[*router.Choose({.watch = HashOfWatched(range_of(i))})];
    }
    return counts;
  };
  const auto key = [](int i) {
    return mvcc::KeyRange::FromWire("/config/service-" + std::to_string(i), "");
  };
  const auto prefix = [](int i) {
    const std::string begin = "/registry/pods/namespace-" + std::to_string(i);
    return mvcc::KeyRange::FromWire(begin + "/", begin + "0");
  };
  for (const auto& counts : {shares(key), shares(prefix)}) {
    for (int id = 0; id < kLearners; ++id) {
      const int share = counts.at(static_cast<BackendId>(id));
      EXPECT_NEAR(share, kRanges / kLearners, kRanges / kLearners / 10) << "learner " << id;
    }
  }
}

TEST_F(RouterTest, ALearnerThatComesTakesOnlyItsShareOfTheRanges) {
  for (const std::uint64_t id : {7, 8, 9, 10}) Learner(id);
  std::vector<BackendId> before;
  for (std::uint64_t range = 0; range < 1000; ++range) {
    before.push_back(*router.Choose({.watch = range}));
  }
  const BackendId fifth = Learner(11);
  int moved = 0;
  for (std::uint64_t range = 0; range < 1000; ++range) {
    const BackendId chosen = *router.Choose({.watch = range});
    if (chosen == before[range]) continue;
    EXPECT_EQ(chosen, fifth);
    ++moved;
  }
  EXPECT_NEAR(moved, 200, 50);
}

TEST_F(RouterTest, AnOverloadedLearnerGetsNoNewWatches) {
  const BackendId a = Learner(8);
  const BackendId b = Learner(9);
  const BackendId chosen = *router.Choose({.watch = 1});
  NodeState state = State(chosen);
  state.overloaded = true;
  Say(chosen, state);
  EXPECT_EQ(router.Choose({.watch = 1}), chosen == a ? b : a);
}

TEST_F(RouterTest, ANodeThatForwardsIsNotLeftBehindBetweenTwoReports) {
  const BackendId deposed = Voter(1);
  const BackendId elected = Voter(2);
  const BackendId learner = Learner(8);
  NextTurn(499 * kMillisecond);
  EXPECT_FALSE(router.LeftBehind(deposed));
  NodeState state = State(elected);
  state.leader = state.id;
  state.term = Term(6);
  Say(elected, state);
  EXPECT_TRUE(router.LeftBehind(deposed));
  EXPECT_FALSE(router.LeftBehind(learner));
  NextTurn(600 * kMillisecond);
  EXPECT_TRUE(router.LeftBehind(learner));
  EXPECT_FALSE(router.LeftBehind(elected));
}

TEST_F(RouterTest, ARemovedOnesPlaceIsUsedAgain) {
  const BackendId a = Learner(8);
  router.Remove(a);
  EXPECT_EQ(router.Choose(Linearizable()), std::nullopt);
  EXPECT_EQ(Learner(9), a);
  EXPECT_EQ(router.Choose(Linearizable()), a);
}

TEST_F(RouterTest, WithoutAQuorumABackupGoesToTheNodeThatHasAppliedMost) {
  const auto restarted = [&](BackendId backend, std::uint64_t applied) {
    NodeState state = State(backend);
    state.ready = false;
    state.staleness = -1;
    state.applied = Index(applied);
    Say(backend, state);
    return router.Choose({.backup = true}) == backend;
  };
  EXPECT_FALSE(restarted(Learner(7), 0)) << "it has no state";
  EXPECT_TRUE(restarted(Learner(8), 50));
  EXPECT_TRUE(restarted(Voter(2), 60));
  EXPECT_FALSE(restarted(Learner(9), 55));
  const BackendId fresh = Voter(1);
  EXPECT_EQ(router.Choose({.backup = true}), fresh);
}

}  // namespace
}  // namespace coppice::proxy
