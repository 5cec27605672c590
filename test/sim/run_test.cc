#include "test/sim/run.h"

#include <gtest/gtest.h>

#include <cstdlib>
#include <fstream>
#include <sstream>
#include <string>

#include "test/sim/plan.h"

namespace coppice::sim {
namespace {

TEST(Plan, AFaultKindLessShiftsNothingElse) {
  const Plan whole = MakePlan(7, {});
  const Plan less = MakePlan(7, {.fault_kinds_off = 1U << static_cast<int>(FaultKind::kKill)});
  EXPECT_FALSE(less.Has(FaultKind::kKill));
  EXPECT_EQ(whole.voters, less.voters);
  EXPECT_EQ(whole.learner_parents, less.learner_parents);
  EXPECT_EQ(whole.intervals, less.intervals);
  EXPECT_EQ(whole.latency, less.latency);
}

TEST(Plan, RegionsAndSlowNodesShiftNothingElse) {
  int plain = 0;
  for (std::uint64_t seed = 1; seed <= 500; ++seed) {
    const Plan without = MakePlan(seed, {.regions = 1, .slow_nodes = 0, .lasting = 0});
    Plan with = MakePlan(seed, {.lasting = 0});  // only a seed with faults gets that phase
    plain += with.ToString() == without.ToString() ? 1 : 0;
    EXPECT_GE(with.election_timeout, 5 * with.regions.Widest());
    with.regions = {};
    with.election_timeout = without.election_timeout;
    with.faults[static_cast<std::size_t>(FaultKind::kStutter)] = false;
    with.faults[static_cast<std::size_t>(FaultKind::kSlowNode)] = false;
    EXPECT_EQ(with.ToString(), without.ToString());
    EXPECT_EQ(with.intervals, without.intervals);
  }
  EXPECT_GT(plain, 250);
  EXPECT_LT(plain, 400);
}

TEST(Plan, RunsWithReadLeasesKeepTheirClocksWithinTheBound) {
  int with_leases = 0;
  for (std::uint64_t seed = 1; seed <= 300; ++seed) {
    const Plan plan = MakePlan(seed, {});
    if (!plan.read_leases.on) {
      EXPECT_EQ(plan.ToString(), MakePlan(seed, {.read_leases = 0}).ToString());
      continue;
    }
    ++with_leases;
    EXPECT_FALSE(plan.Has(FaultKind::kClockJump));
    for (int host = 0; host < 10; ++host) {
      EXPECT_LE(std::abs(plan.ClockOf(host).ppm - 1'000'000), 100'000);
    }
  }
  EXPECT_GT(with_leases, 25);
  EXPECT_LT(with_leases, 75);
}

TEST(Plan, OnlyHostsInDifferentRegionsAreFarApart) {
  const Regions regions = MakePlan(7, {.regions = 3}).regions;
  int far_pairs = 0;
  for (int a = 0; a < 20; ++a) {
    for (int b = 0; b < a; ++b) {
      const bool far = regions.Of(a) != regions.Of(b);
      far_pairs += far ? 1 : 0;
      EXPECT_EQ(regions.Between(a, b), regions.Between(b, a));
      EXPECT_GE(regions.Between(a, b), far ? Regions::kRoundTripMin : 0);
      EXPECT_LE(regions.Between(a, b), far ? regions.Widest() : 0);
    }
  }
  EXPECT_GT(far_pairs, 0);
}

TEST(Plan, RelayTreesAreAtMostThreeDeep) {
  for (std::uint64_t seed = 1; seed <= 500; ++seed) {
    const Plan plan = MakePlan(seed, {});
    for (int i = 0; i < plan.learners; ++i) {
      int depth = 1;
      for (int at = plan.learner_parents[static_cast<std::size_t>(i)]; at >= 0;
           at = plan.learner_parents[static_cast<std::size_t>(at)]) {
        ++depth;
      }
      EXPECT_LE(depth, 3) << seed;
    }
  }
}

TEST(Run, TheSameSeedDoesTheSame) {
  RunOptions options;
  options.seed = 3;
  const RunResult first = RunSeed(options);
  const RunResult second = RunSeed(options);
  EXPECT_EQ(first.trace_hash, second.trace_hash);
  EXPECT_EQ(first.events, second.events);
  EXPECT_GT(first.succeeded, 0U);
}

TEST(Run, TheSameSeedDoesTheSameWithAuthentication) {
  RunOptions options;
  options.seed = 3;
  options.auth = 1;
  const RunResult first = RunSeed(options);
  EXPECT_EQ(first.trace_hash, RunSeed(options).trace_hash);
  EXPECT_FALSE(first.failed());
  for (const char* line : {"logins", "sessions-continued", "rules-updates"}) {
    EXPECT_GT(first.coverage.Get(line), 0U) << line;
  }
}

TEST(Run, TheSameSeedDoesTheSameWithReadLeases) {
  RunOptions options;
  options.seed = 3;
  options.read_leases = 1;
  const RunResult first = RunSeed(options);
  EXPECT_EQ(first.trace_hash, RunSeed(options).trace_hash);
  EXPECT_FALSE(first.failed());
  EXPECT_GT(first.coverage.Get("leased-reads-served-by-a-lease"), 0U);
}

TEST(Run, VotersThatLoseTheirVolumesRejoin) {
  RunOptions options;
  options.seed = 1;
  options.rejoin = 1;
  const RunResult result = RunSeed(options);
  for (const Violation& violation : result.violations) ADD_FAILURE() << violation.what;
  EXPECT_GT(result.coverage.Get("voters-rejoined"), 0U);
  EXPECT_EQ(result.coverage.Get("quorums-lost-with-their-volumes"), 1U);
}

// Each line of kept_seeds.txt: a seed, its options, then its cause. A seed runs in one region and
// without slow nodes, read leases, volume loss, caches or a lasting phase unless its options say
// otherwise.
TEST(Run, TheSeedsThatOnceFailedPass) {
  std::ifstream file("test/sim/kept_seeds.txt");
  ASSERT_TRUE(file.good());
  for (std::string line; std::getline(file, line);) {
    if (line.empty() || line[0] == '#') continue;
    std::istringstream words(line);
    RunOptions options;
    options.regions = 1;
    options.slow_nodes = 0;
    options.pipeline = 0;
    options.read_leases = 0;
    options.rejoin = 0;
    options.lasting = 0;
    options.caches = 0;
    words >> options.seed;
    for (std::string next; words >> next && next.starts_with("--");) {
      if (next == "--spares") words >> options.spares;
      if (next == "--auth") words >> options.auth;
      if (next == "--regions") words >> options.regions;
      if (next == "--slow-nodes") words >> options.slow_nodes;
      if (next == "--pipeline") words >> options.pipeline;
      if (next == "--read-leases") words >> options.read_leases;
      if (next == "--rejoin") words >> options.rejoin;
      if (next == "--lasting") words >> options.lasting;
      if (next == "--caches") words >> options.caches;
      if (next == "--attach") words >> options.attach;
      if (next == "--replace") words >> options.replace;
    }
    const RunResult result = RunSeed(options);
    for (const Violation& violation : result.violations) {
      ADD_FAILURE() << "seed " << options.seed << ": " << violation.property << ": "
                    << violation.what;
    }
  }
}

}  // namespace
}  // namespace coppice::sim
