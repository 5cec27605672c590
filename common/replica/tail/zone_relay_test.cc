// How the tail sinks of a zone arrange themselves, and rearrange after failures.

#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "common/replica/testing/zone_network.h"

namespace coppice::replica {
namespace {

using Health = ZoneNetwork::Health;
using Learners = std::vector<int>;

// Voters 1 to 3 are in these zones, and 1 leads. Learners 11 to 14 start in that order.
struct ZoneCluster : ZoneNetwork {
  explicit ZoneCluster(const std::vector<std::string>& voters = {"home", "home", "home"},
                       const std::string& learners = "far") {
    int id = 0;
    for (const std::string& zone : voters) Start(++id, NodeRole::kVoter, zone);
    Elect(1);
    for (id = 11; id <= 14; ++id) Start(id, NodeRole::kLearner, learners);
    Run(3 * kSecond);
  }
  void ExpectSteady() {
    const int before = subscriptions();
    Run(12 * kSecond);
    EXPECT_EQ(subscriptions(), before);
    EXPECT_LT(Staleness(), 200 * kMillisecond);
  }
};

TEST(ZoneRelay, OnlyTheOldestLearnerSubscribesAcross) {
  ZoneCluster c;
  EXPECT_EQ(c.Crossing("far"), Learners({11}));
  for (const int id : {12, 13, 14}) EXPECT_EQ(c.UpstreamOf(id), 11);
  c.ExpectSteady();
}

TEST(ZoneRelay, LearnersWithoutAZoneStayWithTheirConfiguredFollowers) {
  ZoneCluster c({"", "", ""}, "");
  for (const int id : {11, 12, 13, 14}) EXPECT_TRUE(c.UpstreamOf(id) == 2 || c.UpstreamOf(id) == 3);
  c.ExpectSteady();
}

TEST(ZoneRelay, ANewLearnerDisplacesNoOther) {
  ZoneCluster c;
  const int before = c.subscriptions();
  c.Start(10, NodeRole::kLearner, "far");
  c.Run(3 * kSecond);
  EXPECT_EQ(c.UpstreamOf(10), 11);
  EXPECT_EQ(c.subscriptions(), before + 1);
}

TEST(ZoneRelay, TheNextOldestTakesOverFromACrashedRelayBeforeItExpires) {
  ZoneCluster c;
  c.Kill(11);
  c.Run(600 * kMillisecond);
  EXPECT_LT(c.Staleness(), 200 * kMillisecond);
  c.Run(2 * kSecond);
  EXPECT_EQ(c.Crossing("far"), Learners({12}));
  c.ExpectSteady();
  c.Expire(11);
  c.ExpectSteady();
}

TEST(ZoneRelay, TheNextOldestTakesOverFromARelayThatHangs) {
  ZoneCluster c;
  c.SetHealth(11, Health::kHangs);
  c.Run(1200 * kMillisecond);
  EXPECT_LT(c.Staleness(), 200 * kMillisecond);
  c.Run(2 * kSecond);
  EXPECT_EQ(c.Crossing("far"), Learners({12}));
  c.ExpectSteady();
  c.SetHealth(11, Health::kRuns);
  c.Run(8 * kSecond);
  EXPECT_EQ(c.Crossing("far"), Learners({11}));
}

TEST(ZoneRelay, TheNextOldestTakesOverEvenIfAYoungerOneReachedTheOnlyVoterFirst) {
  ZoneCluster c({"home"});
  c.SetHealth(12, Health::kHangs);
  c.Kill(11);
  c.Run(3 * kSecond);
  ASSERT_EQ(c.Crossing("far").size(), 1U);
  c.SetHealth(12, Health::kRuns);
  c.Run(12 * kSecond);
  EXPECT_EQ(c.Crossing("far"), Learners({12}));
  for (const int id : {13, 14}) EXPECT_EQ(c.UpstreamOf(id), 12);
  c.ExpectSteady();
}

TEST(ZoneRelay, ARestartedRelayFollowsItsSuccessor) {
  ZoneCluster c;
  c.Start(11, NodeRole::kLearner, "far");
  c.Run(3 * kSecond);
  EXPECT_EQ(c.Crossing("far"), Learners({12}));
  EXPECT_EQ(c.UpstreamOf(11), 12);
  c.ExpectSteady();
}

TEST(ZoneRelay, ALearnerWhoseRelaysAllHangCrossesItself) {
  ZoneCluster c;
  for (const int id : {11, 12, 13}) c.SetHealth(id, Health::kHangs);
  c.Run(3500 * kMillisecond);
  EXPECT_EQ(c.Crossing("far"), Learners({14}));
  c.ExpectSteady();
}

TEST(ZoneRelay, AMoveToANodeThatHangsDoesNotDelayFailover) {
  // The old relay is probed every 6 s. Its successor dies at each phase of that cycle.
  for (Micros wait = 4800 * kMillisecond; wait < 6800 * kMillisecond; wait += 400 * kMillisecond) {
    ZoneCluster c;
    c.SetHealth(11, Health::kHangs);
    c.Run(wait + 800 * kMillisecond);
    c.Kill(12);
    c.Run(600 * kMillisecond);
    EXPECT_LT(c.Staleness(), 200 * kMillisecond) << wait;
  }
}

TEST(ZoneRelay, ARelayThatKeepsStallingIsTriedEverMoreRarely) {
  ZoneCluster c;
  int returns = 0;
  for (int cycle = 0; cycle < 30; ++cycle) {
    c.SetHealth(11, Health::kHangs);
    c.Run(2 * kSecond);
    c.SetHealth(11, Health::kRuns);
    c.Run(2 * kSecond);
    if (c.UpstreamOf(12) == 11) ++returns;
  }
  EXPECT_GE(returns, 1);
  EXPECT_LE(returns, 4);
}

TEST(ZoneRelay, LearnersFollowTheFollowerOfTheirZoneAndCrossOnceWithoutIt) {
  ZoneCluster c({"a", "b", "c"}, "b");
  for (const int id : {11, 12, 13, 14}) EXPECT_EQ(c.UpstreamOf(id), 2);
  c.Kill(2);
  c.Run(3 * kSecond);
  EXPECT_EQ(c.Crossing("b"), Learners({11}));
  c.Start(2, NodeRole::kVoter, "b");
  c.Elect(1);
  c.Run(8 * kSecond);
  for (const int id : {11, 12, 13, 14}) EXPECT_EQ(c.UpstreamOf(id), 2);
}

TEST(ZoneRelay, ALeaderThatIsItsZonesOnlyVoterFeedsOneLearner) {
  ZoneCluster c({"a", "b", "c"}, "b");
  c.Elect(2);
  c.Run(4 * kSecond);
  EXPECT_EQ(c.UpstreamOf(11), 2);
  for (const int id : {12, 13, 14}) EXPECT_EQ(c.UpstreamOf(id), 11);
  c.ExpectSteady();
}

}  // namespace
}  // namespace coppice::replica
