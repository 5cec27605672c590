#include "common/node/lag.h"

#include <gtest/gtest.h>

namespace coppice::node {
namespace {

TEST(DecideLag, AKnownErrorIsAStallAtOnce) {
  EXPECT_EQ(DecideLag({}).trouble, Trouble::kNone);
  EXPECT_EQ(DecideLag({.stuck = true}).trouble, Trouble::kNone);
  EXPECT_EQ(DecideLag({.apply_fails = true}).trouble, Trouble::kApplyFails);
  EXPECT_EQ(DecideLag({.apply_fails = true, .log_full = true}).trouble, Trouble::kLogFull);
  EXPECT_EQ(DecideLag({.etcd_unreachable = true}).trouble, Trouble::kEtcdUnreachable);
}

TEST(DecideLag, AStandstillNamesTheSnapshotThatItWaitsFor) {
  const Lag lag{.trailing = 60 * kSecond, .standstill = LagVerdict::kStandstillMax};
  EXPECT_EQ(DecideLag({.lag = lag}).trouble, Trouble::kStandstill);
  EXPECT_EQ(DecideLag({.lag = lag, .needs_snapshot = true}).trouble, Trouble::kAwaitsSnapshot);
}

TEST(DecideLag, ABurstRefusesOnlyLargeWrites) {
  using enum LagVerdict::Admits;
  EXPECT_EQ(DecideLag({.lag = {.wait = 9 * kSecond}}).admits, kAll);
  EXPECT_EQ(DecideLag({.lag = {.wait = kSecond - 1}, .overflow_bytes = 1}).admits, kSmall);
  EXPECT_EQ(DecideLag({.lag = {.wait = kSecond}, .overflow_bytes = 1}).admits, kNone);
  EXPECT_EQ(DecideLag({.stuck = true}).admits, kNone);
}

TEST(DecideLag, OnlyABacklogFromBeforeTheTermSkipsTheBackoff) {
  using enum LagVerdict::HandOver;
  const auto decide = [](Micros slow_for, Micros trailing, bool applied_in_term) {
    return DecideLag({.lag = {.slow_for = slow_for, .trailing = trailing},
                      .leads = true,
                      .applied_in_term = applied_in_term})
        .hand_over;
  };
  EXPECT_EQ(decide(2 * kSecond - 1, 9 * kSecond, false), kNo);
  EXPECT_EQ(decide(2 * kSecond, 9 * kSecond, false), kAtOnce);
  EXPECT_EQ(decide(60 * kSecond, 9 * kSecond, true), kAfterBackoff);
  EXPECT_EQ(decide(60 * kSecond, kSecond, false), kAfterBackoff) << "all are a little slow";
}

TEST(DecideLag, AFollowerSkipsAheadIfThatPays) {
  const auto skips = [](auto change) {
    LagEvidence in{.lag = {.trailing = kSecond}, .overflow_bytes = 101, .store_bytes = 100};
    change(in);
    return DecideLag(in).skips_ahead;
  };
  EXPECT_TRUE(skips([](LagEvidence&) {}));
  EXPECT_FALSE(skips([](LagEvidence& in) { in.leads = true; }));
  EXPECT_FALSE(skips([](LagEvidence& in) { in.lag = {.wait = 60 * kSecond}; })) << "all are slow";
  EXPECT_FALSE(skips([](LagEvidence& in) { in.store_bytes = 101; }));
}

// A slow follower with a store of 1,000 bytes, on a disk that had `spare` bytes before its backlog.
LagEvidence SlowFollower(std::uint64_t spare, std::uint64_t backlog) {
  return {.lag = {.wait = 600 * kSecond, .wait_max = 600 * kSecond, .trailing = 600 * kSecond},
          .overflow_bytes = backlog,
          .store_bytes = 1000,
          .log_free_bytes = LagVerdict::kDiskReserveBytes + spare - backlog};
}

TEST(DecideLag, OnlyItsDiskKeepsAFollowerFromTakingEntries) {
  LagEvidence in = SlowFollower(8000, 4000);
  in.stuck = in.apply_fails = true;
  EXPECT_TRUE(DecideLag(in).takes_entries);
  --in.log_free_bytes;
  EXPECT_FALSE(DecideLag(in).takes_entries);
  in.leads = true;
  EXPECT_TRUE(DecideLag(in).takes_entries);
  EXPECT_TRUE(DecideLag({.log_free_bytes = 0}).takes_entries) << "it has no backlog";
}

TEST(DecideLag, OnADiskOfTheAdvisedSizeASkipNeedsNoPause) {
  LagEvidence in = SlowFollower(5000, 1001);
  EXPECT_TRUE(DecideLag(in).skips_ahead);
  for (; in.fetched_bytes <= in.store_bytes; in.fetched_bytes += 100) {
    EXPECT_TRUE(DecideLag(in).takes_entries);
    in.overflow_bytes += 50;
    in.log_free_bytes -= 150;
  }
}

TEST(DecideLag, ABacklogLeavesTheSpaceOfASnapshotThatCanFit) {
  EXPECT_TRUE(DecideLag(SlowFollower(1200, 200)).takes_entries);
  LagEvidence in = SlowFollower(1200, 201);
  EXPECT_FALSE(DecideLag(in).takes_entries);
  in.fetched_bytes = 1;
  EXPECT_TRUE(DecideLag(in).takes_entries);
  EXPECT_TRUE(DecideLag(SlowFollower(900, 450)).takes_entries);
}

TEST(DecideLag, ASlowFollowerThatTakesNoEntriesAlwaysSkips) {
  for (std::uint64_t spare = 0; spare < 10'000; spare += 100) {
    for (std::uint64_t backlog = 1; backlog < spare + 100; backlog += 50) {
      LagEvidence in = SlowFollower(spare, backlog);
      in.lag.trailing = 0;
      EXPECT_NE(DecideLag(in).takes_entries, DecideLag(in).skips_ahead);
      in.lag = {};
      EXPECT_FALSE(DecideLag(in).skips_ahead) << "it is only a burst";
    }
  }
}

}  // namespace
}  // namespace coppice::node
