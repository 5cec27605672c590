// Elections and replication between voters that are far apart, on a simulated clock.
#include <gtest/gtest.h>

#include <algorithm>
#include <cstdint>
#include <vector>

#include "voter/raft/testing/sim_cluster.h"

namespace coppice::raft {
namespace {

constexpr Micros kFar = 150 * kMillisecond;
constexpr int kFailovers = 40;

// The region of each voter. Regions are `round_trip` apart.
struct Layout {
  std::vector<int> regions;
  Micros round_trip = 0;

  Micros Between(int a, int b) const {
    const bool same = regions[static_cast<std::size_t>(a)] == regions[static_cast<std::size_t>(b)];
    return same ? 0 : round_trip;
  }
};

// Runs until the followers' failure detectors know the leader.
void Establish(SimCluster& cluster, const Layout& layout) {
  cluster.set_faults({.delay_max = 300, .sync_max = 2 * kMillisecond});
  for (int a = 0; a < cluster.size(); ++a) {
    for (int b = 0; b < a; ++b) cluster.SetDistance(a, b, layout.Between(a, b));
  }
  cluster.RunUntil(cluster.now() + 15 * kSecond);
}

enum class Loss { kHang, kCrash };

// Followers learn of a crash when the connection has closed and a reconnect was refused.
void LoseLeader(SimCluster& cluster, const Layout& layout, Loss loss) {
  const int leader = cluster.leader();
  const Time lost_at = cluster.now();
  cluster.Crash(leader);
  if (loss == Loss::kHang) return;
  for (const Micros distance : {Micros{0}, layout.round_trip}) {
    cluster.RunUntil(lost_at + distance * 3 / 2);
    for (int node = 0; node < cluster.size(); ++node) {
      if (layout.Between(leader, node) != distance) continue;
      cluster.Step(node, PeerGone{NodeId(static_cast<std::uint64_t>(leader) + 1)});
    }
  }
}

struct Failovers {
  int in_one_term = 0;
  Micros mean = 0;  // from the loss until there is a new leader
  Micros longest = 0;
};

// The leader is lost while it replicates an entry, which only its neighbours have received.
Failovers FailOver(const Layout& layout, Loss loss) {
  Failovers result;
  for (std::uint64_t seed = 1; seed <= kFailovers; ++seed) {
    SimCluster cluster(seed, static_cast<int>(layout.regions.size()));
    Establish(cluster, layout);
    const int old = cluster.leader();
    const Term term = cluster.core(old).status().term;
    cluster.ProposeAt(old, 1);
    cluster.RunUntil(cluster.now() + 5 * kMillisecond);
    cluster.Partition({old});
    const Time lost_at = cluster.now();
    LoseLeader(cluster, layout, loss);
    while (cluster.leader() < 0 && cluster.now() < lost_at + 20 * kSecond) {
      cluster.RunUntil(cluster.now() + kMillisecond);
    }
    const Micros took = cluster.now() - lost_at;
    result.mean += took / kFailovers;
    result.longest = std::max(result.longest, took);
    cluster.RunUntil(cluster.now() + 2 * kSecond);
    const int next = cluster.leader();
    if (next >= 0 && cluster.core(next).status().term == term + 1) ++result.in_one_term;
  }
  return result;
}

TEST(Distance, DistantVotersReplaceALeaderInOneTerm) {
  for (const Layout& layout : {Layout{{0, 1, 2}, kFar}, Layout{{0, 1, 2, 3, 4}, kFar},
                               Layout{{0, 0, 1, 1, 2}, kFar}, Layout{{0, 0, 1}, kFar}}) {
    for (const Loss loss : {Loss::kHang, Loss::kCrash}) {
      const Failovers failovers = FailOver(layout, loss);
      EXPECT_GE(failovers.in_one_term, kFailovers * 95 / 100);
      // Detection, then a round trip each for the pre-vote and the vote.
      EXPECT_LT(failovers.mean, 300 * kMillisecond + 5 * kFar / 2);
      EXPECT_LT(failovers.longest, kSecond);
    }
  }
}

TEST(Distance, FailoverOnALanWaitsForNoWideAreaRoundTrip) {
  for (const Layout& layout : {Layout{{0, 0, 0}}, Layout{{0, 0, 0, 0, 0}}}) {
    EXPECT_LT(FailOver(layout, Loss::kHang).mean, 265 * kMillisecond);
    EXPECT_LT(FailOver(layout, Loss::kCrash).mean, 30 * kMillisecond);
  }
}

// The mean time from proposal to commit, with one proposal per millisecond.
Micros CommitLatency(SimCluster& cluster) {
  constexpr std::size_t kProposals = 1000;
  const int leader = cluster.leader();
  const Index first = cluster.core(leader).status().last_index;
  Micros waited = 0;
  for (std::size_t tick = 0; cluster.core(leader).status().commit < first + kProposals; ++tick) {
    if (tick < kProposals) cluster.ProposeAt(leader, 1);
    cluster.RunUntil(cluster.now() + kMillisecond);
    const Status status = cluster.core(leader).status();
    waited += static_cast<Micros>(status.last_index - status.commit) * kMillisecond;
  }
  return waited / static_cast<Micros>(kProposals);
}

// The leader measures round trips by its ReadIndex rounds.
void Measure(SimCluster& cluster) {
  cluster.ReadAt(cluster.leader());
  cluster.RunUntil(cluster.now() + kSecond);
}

TEST(Distance, ASteadyStreamOfWritesCommitsInLittleMoreThanARoundTrip) {
  SimCluster cluster(1, 3, kSecond, 1, /*append_bytes_max=*/1U << 20);
  Establish(cluster, {{0, 1, 2}, kFar});
  Measure(cluster);
  EXPECT_LT(CommitLatency(cluster), kFar * 115 / 100);
}

TEST(Distance, TheLeaderReportsTheRoundTripToItsNearestLiveQuorum) {
  SimCluster cluster(1, 3);
  Establish(cluster, {{0, 0, 0}});
  const int leader = cluster.leader();
  const int near = (leader + 1) % 3;
  cluster.SetDistance(leader, (leader + 2) % 3, kFar);
  Measure(cluster);
  EXPECT_GT(cluster.core(leader).status().round_trip, 0);
  EXPECT_LT(cluster.core(leader).status().round_trip, kMillisecond);
  cluster.Crash(near);
  cluster.RunUntil(cluster.now() + 2 * kSecond);
  EXPECT_GE(cluster.core(leader).status().round_trip, kFar);
  EXPECT_LT(cluster.core(leader).status().round_trip, kFar + kMillisecond);
}

// Three of five voters are left, and only the one in the middle reaches both others.
TEST(Distance, ARivalThatCannotWinDelaysAnElectionButDoesNotPreventIt) {
  for (std::uint64_t seed = 1; seed <= 20; ++seed) {
    SimCluster cluster(seed, 5);
    Establish(cluster, {{0, 1, 2, 3, 4}, kFar});
    const int old = cluster.leader();
    std::vector<int> rest;
    for (int node = 0; node < 5; ++node) {
      if (node != old) rest.push_back(node);
    }
    cluster.Crash(old);
    cluster.Crash(rest[3]);
    cluster.CutOneWay(rest[0], rest[1]);
    cluster.CutOneWay(rest[1], rest[0]);
    cluster.RunUntil(cluster.now() + 2 * kSecond);
    EXPECT_EQ(cluster.leader(), rest[2]) << "seed " << seed;
  }
}

}  // namespace
}  // namespace coppice::raft
