// How learners without a zone form a tree, and rearrange it after failures.

#include <gtest/gtest.h>

#include <algorithm>
#include <cstdint>
#include <map>
#include <string>

#include "common/replica/testing/zone_network.h"

namespace coppice::replica {
namespace {

constexpr int kOverflowFanOut = ZoneNetwork::kFanOut;

// Voter 1 leads, 2 and 3 follow, and the learners have IDs from 11.
struct PlainCluster : ZoneNetwork {
  explicit PlainCluster(int learners) : end(11 + learners) {
    for (int id = 1; id <= 3; ++id) Start(id, NodeRole::kVoter, "");
    Elect(1);
    for (int id = 11; id < end; ++id) Start(id, NodeRole::kLearner, "");
  }
  int Fed(int upstream) const {
    int fed = 0;
    for (int id = 11; id < end; ++id) fed += id != lost && UpstreamOf(id) == upstream ? 1 : 0;
    return fed;
  }
  int BusiestRelay() const {
    int best = 11;
    for (int id = 11; id < end; ++id) best = Fed(id) > Fed(best) ? id : best;
    return best;
  }
  void ExpectTree() {
    for (int id = 1; id < end; ++id) EXPECT_LE(Fed(id), id == 1 ? 0 : kOverflowFanOut) << id;
    for (int id = 11; id < end; ++id) {
      int at = id;
      for (std::size_t hop = 0; hop < kOverflowDepthMax && at > 3; ++hop) at = UpstreamOf(at);
      EXPECT_TRUE(id == lost || at == 2 || at == 3) << id;
    }
    const int before = subscriptions();
    Run(2 * kSecond);
    EXPECT_EQ(subscriptions(), before);
    EXPECT_LT(Staleness(), 200 * kMillisecond);
  }
  // How many learners are one, two, ... hops from a voter.
  std::map<int, int> Levels() const {
    std::map<int, int> levels;
    for (int id = 11; id < end; ++id) {
      int hops = 0;
      for (int at = id; at > 3 && hops < 9; at = UpstreamOf(at)) ++hops;
      ++levels[hops];
    }
    return levels;
  }
  int end;
  int lost = 0;  // a learner that does not count
};

TEST(Overflow, LearnersThatTheFollowersCanFeedStayWithThem) {
  PlainCluster c(2 * kOverflowFanOut);
  c.Run(3 * kSecond);
  EXPECT_EQ(c.Fed(2) + c.Fed(3), 2 * kOverflowFanOut);
  c.ExpectTree();
}

TEST(Overflow, ATreeFormsAndANewLearnerDisplacesNoOther) {
  PlainCluster c(28);
  c.Run(4 * kSecond);
  c.ExpectTree();
  std::map<int, int> before;
  for (int id = 11; id < c.end; ++id) before[id] = c.UpstreamOf(id);
  c.Start(c.end++, NodeRole::kLearner, "");
  c.Run(2 * kSecond);
  for (const auto& [id, upstream] : before) EXPECT_EQ(c.UpstreamOf(id), upstream);
  c.ExpectTree();
}

TEST(Overflow, TheLearnersOfARelayThatDiesOrHangsFindOthers) {
  for (const bool hangs : {false, true}) {
    PlainCluster c(14);
    c.Run(3 * kSecond);
    c.lost = c.BusiestRelay();
    hangs ? c.SetHealth(c.lost, ZoneNetwork::Health::kHangs) : c.Kill(c.lost);
    c.Run(800 * kMillisecond);
    EXPECT_LT(c.Staleness(), 200 * kMillisecond);
    c.Run(3 * kSecond);
    EXPECT_EQ(c.Fed(c.lost), 0);
    c.ExpectTree();
  }
}

TEST(Overflow, ARollingRestartMovesLittleMoreThanTheLearnersOfEachRelay) {
  PlainCluster c(16);
  c.Run(3 * kSecond);
  for (int id = 11; id < c.end; ++id) {
    const int before = c.subscriptions();
    const int affected = 1 + c.Fed(id);
    c.Start(id, NodeRole::kLearner, "");
    c.Run(1500 * kMillisecond);
    EXPECT_LE(c.subscriptions() - before, 4 * affected) << id;
  }
  c.ExpectTree();
}

TEST(Overflow, LearnersReturnToARestartedFollowerWithOneMoveEach) {
  PlainCluster c(2 * kOverflowFanOut + 6);
  c.Run(4 * kSecond);
  const std::map<int, int> fresh = c.Levels();
  c.Kill(2);
  c.Run(25 * kSecond);
  EXPECT_EQ(c.Fed(3), kOverflowFanOut);
  c.Start(2, NodeRole::kVoter, "");
  c.Elect(1);
  const int before = c.subscriptions();
  c.Run(12 * kSecond);
  EXPECT_EQ(c.Levels(), fresh);
  EXPECT_EQ(c.subscriptions() - before, kOverflowFanOut);
  c.ExpectTree();
}

TEST(Overflow, LearnersLeaveTheLeaderOnceAFollowerServesAgain) {
  PlainCluster c(2);
  c.Run(kSecond);
  for (const int id : {2, 3}) c.Kill(id);
  c.Run(8 * kSecond);
  ASSERT_EQ(c.Fed(1), 2);
  for (const int id : {2, 3}) c.Start(id, NodeRole::kVoter, "");
  c.Elect(1);
  c.Run(11 * kSecond);
  c.ExpectTree();
}

TEST(Overflow, TheOldestLearnerOfAZoneWithoutVotersLeavesTheLeaderToo) {
  PlainCluster c(0);
  c.Start(11, NodeRole::kLearner, "far");
  c.Run(kSecond);
  for (const int id : {2, 3}) c.Kill(id);
  c.Run(12 * kSecond);
  ASSERT_EQ(c.UpstreamOf(11), 1);
  for (const int id : {2, 3}) c.Start(id, NodeRole::kVoter, "");
  c.Elect(1);
  c.Run(11 * kSecond);
  EXPECT_GT(c.UpstreamOf(11), 1);
}

TEST(Overflow, LearnersMoveUpToTheOnlyVoter) {
  ZoneNetwork c;
  c.Start(1, NodeRole::kVoter, "");
  c.Elect(1);
  for (int id = 11; id <= 11 + kOverflowFanOut; ++id) {
    c.Start(id, NodeRole::kLearner, "");
    c.Run(kSecond);
  }
  const int last = 11 + kOverflowFanOut;
  const int gone = c.UpstreamOf(last) == 11 ? 12 : 11;
  ASSERT_NE(c.UpstreamOf(last), 1);
  c.Kill(gone);
  c.Expire(gone);
  c.Run(7 * kSecond);
  EXPECT_EQ(c.UpstreamOf(last), 1);
}

TEST(Overflow, AnUnsteadyFollowerIsTriedLessAndLessOften) {
  PlainCluster c(2 * kOverflowFanOut + 2);
  int moves = 0;
  for (int stall = 0; stall < 24; ++stall) {
    if (stall == 16) moves = -c.subscriptions();
    c.Run(8 * kSecond);
    c.SetHealth(2, ZoneNetwork::Health::kHangs);
    c.Run(2 * kSecond);
    c.SetHealth(2, ZoneNetwork::Health::kRuns);
  }
  // In these 80 s, a learner moves there once, back to a voter, and on to a relay.
  EXPECT_LE(moves + c.subscriptions(), 3 * (c.end - 11));
}

TEST(Overflow, AfterAnyFaultsTheTreeIsAsAtTheStartAndStaysSo) {
  for (std::uint64_t seed = 1; seed <= 3; ++seed) {
    SCOPED_TRACE(seed);
    Rng rng(seed);
    PlainCluster c(static_cast<int>(rng.Between(5, 28)));
    c.Run(20 * kSecond);
    const std::map<int, int> fresh = c.Levels();
    for (int fault = 0; fault < 8; ++fault) {
      const bool voter = rng.Chance(0.5);
      const int id = static_cast<int>(voter ? rng.Between(2, 3) : rng.Between(11, c.end - 1));
      const bool hangs = rng.Chance(0.5);
      hangs ? c.SetHealth(id, ZoneNetwork::Health::kHangs) : c.Kill(id);
      c.Run(rng.Between(0, 6 * kSecond));
      hangs ? c.SetHealth(id, ZoneNetwork::Health::kRuns)
            : c.Start(id, voter ? NodeRole::kVoter : NodeRole::kLearner, "");
      c.Elect(1);
    }
    c.Run(100 * kSecond);
    EXPECT_EQ(c.Levels(), fresh);
    const int before = c.connections();
    c.Run(20 * kSecond);
    EXPECT_EQ(c.connections(), before);
    c.ExpectTree();
  }
}

TEST(Overflow, LearnersThatCannotReachEachOtherFailOverAtOnceAndRarelyRetry) {
  PlainCluster c(8);
  for (int id = 11; id < c.end; ++id) c.Firewall(id);
  c.Run(40 * kSecond);
  EXPECT_EQ(c.Fed(2) + c.Fed(3), 8);
  const int before = c.connections();
  c.Run(20 * kSecond);
  EXPECT_LE(c.connections() - before, 2 * static_cast<int>(kZoneRelays));
  c.Kill(2);
  c.Run(400 * kMillisecond);
  EXPECT_EQ(c.Fed(3), 8);
  EXPECT_LT(c.Staleness(), 200 * kMillisecond);
}

TEST(Overflow, NoLearnerMovesToADistantRelay) {
  PlainCluster c(2 * kOverflowFanOut);
  for (int id = 11; id < c.end; ++id) c.MoveAway(id);
  c.Run(4 * kSecond);
  c.Start(c.end++, NodeRole::kLearner, "");
  c.Run(4 * kSecond);
  EXPECT_LE(c.UpstreamOf(c.end - 1), 3);
}

TEST(Overflow, LearnersStayWithAConfiguredRelay) {
  PlainCluster c(1);
  c.Run(kSecond);
  while (c.end < 18) c.Start(c.end++, NodeRole::kLearner, "", /*relay=*/11);
  c.Run(4 * kSecond);
  EXPECT_EQ(c.Fed(11), 6);
}

// Voter 1 and learners, whose IDs are also the order of their registrations.
struct RegisteredTree {
  RegisteredTree() { Add(1, 0).role = NodeRole::kVoter; }
  Registration& Add(std::uint64_t id, std::uint64_t parent) {
    Registry::Node& node = nodes[NodeId(id)];
    node.version = id;
    node.registration.id = NodeId(id);
    node.registration.parent = NodeId(parent);
    node.registration.peer_urls = {"http://host" + std::to_string(id) + ":2380"};
    return node.registration;
  }
  std::size_t Choices(std::uint64_t id, std::size_t fan_out = 1) const {
    const Registration& self = nodes.at(NodeId(id)).registration;
    auto upstreams = PlanOverflow(nodes, self, fan_out).upstreams;
    std::erase_if(upstreams, [&](const auto& each) { return each.id == self.parent; });
    return upstreams.size();
  }
  Registry::Nodes nodes;
};

TEST(OverflowPlan, LeavesOutLearnersOnLoopbackOrInAZoneAndCanBeTurnedOff) {
  RegisteredTree t;
  Registration& relay = t.Add(2, 1);
  t.Add(3, 1);
  EXPECT_EQ(t.Choices(2), 0U);
  EXPECT_EQ(t.Choices(3), 1U);
  EXPECT_EQ(t.Choices(3, /*fan_out=*/0), 0U);
  relay.zone = "far";
  EXPECT_EQ(t.Choices(3), 0U);
  relay.zone = "";
  relay.peer_urls = {"http://localhost:2380"};
  EXPECT_EQ(t.Choices(3), 0U);
}

TEST(OverflowPlan, LearnersLeaveARelayThatHasTooManyLevelsBelowItToMove) {
  RegisteredTree t;
  t.Add(2, 1);
  t.Add(3, 2);
  t.Add(4, 1);
  t.Add(5, 4);
  t.Add(6, 5);
  EXPECT_EQ(t.Choices(4), 0U);
  EXPECT_EQ(t.Choices(6), 1U);
}

TEST(OverflowPlan, CountsTheLearnersBelowTowardsTheDepthAndToleratesCycles) {
  RegisteredTree t;
  t.Add(2, 1);
  t.Add(3, 2);
  t.Add(4, 1);
  EXPECT_EQ(t.Choices(4), 1U);
  t.Add(5, 4);
  EXPECT_EQ(t.Choices(4), 0U);
  t.Add(2, 5);
  t.Add(4, 2);
  t.Add(6, 3);
  EXPECT_EQ(t.Choices(4), 1U);  // the voter
}

}  // namespace
}  // namespace coppice::replica
