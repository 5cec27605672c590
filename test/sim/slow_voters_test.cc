// The pace of writes while the quorum needs a voter that applies slowly.
#include <gtest/gtest.h>

#include <algorithm>
#include <string>
#include <vector>

#include "common/node/lag.h"
#include "test/sim/quiet_cluster.h"

namespace coppice::sim {
namespace {

// Writes at the leader for `time`, and returns the longest interval in which no write finished.
Micros LongestPause(QuietCluster& cluster, Micros time) {
  const std::string leader = cluster.leader()->name();
  Micros longest = 0;
  Time progress_at = cluster.now();
  for (const Time end = cluster.now() + time; cluster.now() < end;) {
    const int before = cluster.acknowledged();
    cluster.Write(leader, 10 * kMillisecond, 50 * kMillisecond);
    longest = std::max(longest, cluster.now() - progress_at);
    if (cluster.acknowledged() > before) progress_at = cluster.now();
  }
  return longest;
}

// After each snapshot, the follower takes the entries that have waited, and its disk is full again.
// It asks for the next snapshot before the leader has applied them, and is refused.
TEST(SlowVoters, WritesWaitOnlyBrieflyAfterASourceWasBehind) {
  node::Tuning tuning;
  tuning.unapplied_bytes = 8U << 10;
  tuning.pipeline_entries = tuning.pipeline_threads = 1;
  QuietCluster cluster({.voters = 3, .learner_parents = {}, .stops = true, .tuning = tuning});
  ASSERT_NO_FATAL_FAILURE(cluster.Start());
  std::vector<Machine*> followers;
  for (const char* name : {"v1", "v2", "v3"}) followers.push_back(&cluster.machine(name));
  std::erase(followers, cluster.leader());
  Rng rng(1);
  followers[0]->Kill(/*power_loss=*/false, rng);
  followers[1]->work_times.apply = 500 * kMillisecond;
  followers[1]->disk().SetFreeBytesMax(node::LagVerdict::kDiskReserveBytes + (8U << 10));
  cluster.leader()->work_times.apply = 10 * kMillisecond;

  // The first snapshot also waits for a full pipeline of slow batches.
  cluster.Write(cluster.leader()->name(), 10 * kMillisecond, 6 * kSecond);
  const Micros pause = LongestPause(cluster, 20 * kSecond);
  EXPECT_GT(pause, kSecond) << "no snapshot was refused";
  EXPECT_LT(pause, 2500 * kMillisecond);
  EXPECT_GE(followers[1]->tier_of_store()->catch_up().moved(), 3);
}

}  // namespace
}  // namespace coppice::sim
