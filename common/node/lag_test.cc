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

TEST(DecideLag, AFollowerSkipsAheadOnlyIfThatPaysAndFits) {
  const auto skips = [](auto change) {
    LagEvidence in{.lag = {.trailing = kSecond}, .overflow_bytes = 101, .store_bytes = 100};
    change(in);
    return DecideLag(in).skips_ahead;
  };
  EXPECT_TRUE(skips([](LagEvidence&) {}));
  EXPECT_FALSE(skips([](LagEvidence& in) { in.leads = true; }));
  EXPECT_FALSE(skips([](LagEvidence& in) { in.lag = {.wait = 60 * kSecond}; })) << "all are slow";
  EXPECT_FALSE(skips([](LagEvidence& in) { in.store_bytes = 101; }));
  EXPECT_FALSE(skips([](LagEvidence& in) { in.log_free_bytes = 400; }));
}

TEST(DecideLag, OnlyItsDiskKeepsAFollowerFromTakingEntries) {
  LagEvidence in{.lag = {.wait = 600 * kSecond, .wait_max = 600 * kSecond},
                 .overflow_bytes = 1000,
                 .log_free_bytes = 1000,
                 .stuck = true,
                 .apply_fails = true};
  EXPECT_TRUE(DecideLag(in).takes_entries);
  in.log_free_bytes = 999;
  EXPECT_FALSE(DecideLag(in).takes_entries);
  in.leads = true;
  EXPECT_TRUE(DecideLag(in).takes_entries) << "a leader must hear of its successor";
}

}  // namespace
}  // namespace coppice::node
