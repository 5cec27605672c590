// Routing between two regions that are 60 ms apart, on a fake clock. The voters are at home.
#include <gtest/gtest.h>

#include <cstdint>

#include "proxy/testing/timed_cluster.h"

namespace coppice::proxy {
namespace {

constexpr Micros kBetweenRegions = 60 * kMillisecond;

class RegionsTest : public TimedClusterTest {
 protected:
  // For a proxy at home.
  TimedNode& AddFarLearner() {
    TimedNode& learner = AddLearner();
    learner.host.round_trip = learner.round = kBetweenRegions;
    return learner;
  }
  // Puts the proxy in the far region, away from all nodes so far.
  void LeaveHome() {
    for (TimedNode& node : nodes) node.host.round_trip = kBetweenRegions;
  }
  TimedNode& AddNeighbour() {
    TimedNode& learner = AddLearner();
    learner.round = kBetweenRegions;
    return learner;
  }
  int LearnersWith(int (*count)(const TimedNode&)) {
    int learners = 0;
    for (const TimedNode& node : nodes) {
      if (node.state.role == NodeRole::kLearner && count(node) > 0) ++learners;
    }
    return learners;
  }
  int DialedLearners() {
    return LearnersWith([](const TimedNode& node) { return node.host.dials; });
  }
  int ConnectedLearners() {
    return LearnersWith([](const TimedNode& node) { return static_cast<int>(node.connections()); });
  }
  Micros Slowest(ReadMode mode) { return Read(1, 100 * kMillisecond, mode).Max(); }
};

TEST_F(RegionsTest, ANearFollowerServesReadsAndWatchesInsteadOfAFarLearner) {
  const TimedNode& far = AddFarLearner();
  Start();
  for (const auto mode : {ReadMode::kLinearizable, ReadMode::kBounded, ReadMode::kSerializable}) {
    EXPECT_LT(Slowest(mode), kMillisecond);
  }
  EXPECT_EQ(far.asked + Node(1).asked, 0);
  for (std::uint64_t range = 0; range < 20; ++range) EXPECT_LE(WatchedAt(range), 3U);
}

TEST_F(RegionsTest, ALearnerInAnotherZoneOfTheRegionComesBeforeFollowers) {
  TimedNode& learner = AddLearner();
  learner.host.round_trip = 2 * kMillisecond;
  Start();
  const Load load = Read(1, 100 * kMillisecond);
  EXPECT_EQ(learner.asked, static_cast<int>(load.latencies.size()));
}

TEST_F(RegionsTest, ADistanceThatTheKernelDoesNotSeeIsFoundByHedges) {
  AddFarLearner().host.distance_hidden = true;
  Start();
  Read(1, 200 * kMillisecond);
  EXPECT_LT(Read(1, 2 * kSecond).Max(), kMillisecond);
}

TEST_F(RegionsTest, AFarLearnerGetsReadsOnlyWhenTheQueueIsLongerThanTheTrip) {
  const TimedNode& far = AddFarLearner();
  for (TimedNode& node : nodes) node.state.reads_max = 2;
  for (const std::size_t id : {1, 2, 3}) Node(id).round = 10 * kMillisecond;
  Start();
  Read(30, kSecond);
  EXPECT_EQ(far.asked, 0);
  Read(150, kSecond);
  EXPECT_GT(far.asked, 0);
}

TEST_F(RegionsTest, AReadThatSpillsToAFarLearnerIsNotLateForTheDistance) {
  const TimedNode& far = AddFarLearner();
  for (TimedNode& node : nodes) node.state.reads_max = 2;
  for (const std::size_t id : {1, 2, 3}) Node(id).round = 10 * kMillisecond;
  Start();
  for (int burst = 0; burst < 5; ++burst) Read(150, 500 * kMillisecond);
  ASSERT_GT(far.asked, 0);
  EXPECT_EQ(Total("hedged"), 0U);
  EXPECT_EQ(Total("ejections"), 0U);
}

TEST_F(RegionsTest, AFarLearnerServesWhenNoNearNodeDoes) {
  AddFarLearner();
  Start();
  for (const std::size_t id : {1, 2, 3}) Node(id).state.ready = false;
  network.RunFor(kSecond);
  EXPECT_GT(Slowest(ReadMode::kSerializable), 0);
  EXPECT_GT(Node(4).asked, 0);
}

TEST_F(RegionsTest, AFarProxyFindsItsNeighbourAmongSeventeenLearners) {
  AddLearners(16);
  LeaveHome();
  AddNeighbour();
  Start();
  EXPECT_LT(Slowest(ReadMode::kBounded), kMillisecond);
  EXPECT_LT(Read(1, kSecond).Max(), kBetweenRegions + kMillisecond);
  EXPECT_EQ(Total("hedged"), 0U) << "a hedge would cross the same distance";
  for (std::uint64_t range = 0; range < 20; ++range) EXPECT_EQ(WatchedAt(range), 20U);
  network.RunFor(70 * kSecond);
  EXPECT_EQ(ConnectedLearners(), 1);
  for (const TimedNode& node : nodes) EXPECT_EQ(node.host.dials, 1);
}

TEST_F(RegionsTest, ANeighbourThatStartsLaterIsUsedOnceItIsReady) {
  AddLearners(16);
  LeaveHome();
  Start();
  TimedNode& neighbour = AddNeighbour();
  neighbour.state.ready = false;
  neighbour.state.staleness = -1;
  Register();
  network.RunFor(5 * kSecond);
  EXPECT_GE(Slowest(ReadMode::kBounded), kBetweenRegions);
  neighbour.state.ready = true;
  neighbour.state.staleness = kBetweenRegions;
  network.RunFor(200 * kMillisecond);
  EXPECT_LT(Slowest(ReadMode::kBounded), kMillisecond);
}

TEST_F(RegionsTest, AFarProxyReadsAtHomeWhenItsNeighbourHangs) {
  AddLearners(16);
  LeaveHome();
  TimedNode& neighbour = AddNeighbour();
  Start();
  network.RunFor(70 * kSecond);  // the connections to the other learners are closed
  neighbour.StopFor(3600 * kSecond);
  EXPECT_LT(Read(50, 2 * kSecond, ReadMode::kBounded).Max(), 4 * kBetweenRegions);
  EXPECT_GT(Node(4).asked, 0) << "learners take over from the voters";
}

TEST_F(RegionsTest, AHomeProxySkipsFarLearnersWithLowIds) {
  for (int i = 0; i < 8; ++i) AddFarLearner();
  AddLearners(9);
  Start();
  EXPECT_LT(Slowest(ReadMode::kLinearizable), kMillisecond);
  EXPECT_GT(Node(12).asked, 0);
  for (std::uint64_t range = 0; range < 50; ++range) EXPECT_GE(WatchedAt(range), 12U);
}

TEST_F(RegionsTest, NoWatchOpensOnAFarLearnerThatWasNotMeasuredYet) {
  AddLearners(16);
  AddFarLearner();
  Start();
  for (std::uint64_t range = 0; range < 200; ++range) EXPECT_NE(WatchedAt(range), 20U);
  EXPECT_EQ(Node(20).host.dials, 1);
}

TEST_F(RegionsTest, LearnersOfOneRegionAreNotSurveyed) {
  AddLearners(17);
  Start();
  EXPECT_EQ(DialedLearners(), 3);
}

TEST_F(RegionsTest, ASurveyDialsFewLearnersAtATimeAndGoesPastHungOnes) {
  AddLearners(40);
  LeaveHome();
  for (std::size_t id = 7; id < 27; ++id) Node(id).StopFor(3600 * kSecond);
  AddNeighbour();
  Start();
  EXPECT_EQ(DialedLearners(), 3 + 16);
  network.RunFor(3 * kSecond);
  EXPECT_LT(Slowest(ReadMode::kBounded), kMillisecond);
}

TEST_F(RegionsTest, AZoneLeadsToTheNeighbourWithoutASurvey) {
  AddLearners(16);
  LeaveHome();
  options.pool.zone = AddNeighbour().zone = "far";
  Start();
  EXPECT_LT(Slowest(ReadMode::kBounded), kMillisecond);
  EXPECT_EQ(DialedLearners(), 1);
}

TEST_F(RegionsTest, OfEquallyNearLearnersThoseOfTheOwnZoneComeFirst) {
  AddLearners(3);
  options.pool.zone = Node(6).zone = "b";
  Start();
  const Load load = Read(1, 100 * kMillisecond);
  EXPECT_EQ(Node(6).asked, static_cast<int>(load.latencies.size()));
  for (std::uint64_t range = 0; range < 20; ++range) EXPECT_EQ(WatchedAt(range), 6U);
}

TEST_F(RegionsTest, OtherZonesServeWhileTheOwnIsFullOrDown) {
  AddLearners(17);
  for (TimedNode& node : nodes) node.state.reads_max = 2;
  options.pool.zone = Node(20).zone = "b";
  Start();
  Read(4, 500 * kMillisecond);
  EXPECT_GT(Node(4).asked, 0);
  Node(20).state.ready = false;
  network.RunFor(70 * kSecond);
  EXPECT_GT(WatchedAt(1), 3U);
  EXPECT_NE(WatchedAt(1), 20U);
  Node(20).state.ready = true;
  network.RunFor(300 * kMillisecond);
  EXPECT_EQ(WatchedAt(1), 20U);
}

TEST_F(RegionsTest, AMeasuredDistanceOverridesAWrongZone) {
  options.pool.zone = AddFarLearner().zone = "home";
  AddLearners(16);
  Start();
  EXPECT_LT(Slowest(ReadMode::kLinearizable), kMillisecond);
  EXPECT_GT(Node(5).asked, 0);
}

}  // namespace
}  // namespace coppice::proxy
