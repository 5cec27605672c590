#include "common/node/requests/read_grant.h"

#include <gtest/gtest.h>

#include <algorithm>

namespace coppice::node {
namespace {

constexpr Micros kLength = 100 * kMillisecond;

// A loop that can answer so many reads a second, of which each waits for a read round, and proxies
// that always have more of them.
struct Loop {
  double reads_per_second;
  Micros round = 0;
  double writes = 0;  // their share of the time

  // One interval with `grant` in flight at each of `proxies`.
  ReadGrant::Interval Run(std::uint32_t grant, std::size_t proxies = 1) const {
    const double in_flight = static_cast<double>(grant) * static_cast<double>(proxies);
    const double stay = static_cast<double>(2 * round + 20 * kMillisecond) / kSecond;
    const double rate = std::min(in_flight / stay, reads_per_second * (1 - writes));
    const double busy = writes + rate / reads_per_second;
    return {kLength, static_cast<Micros>(kLength * (1 - busy)), static_cast<std::size_t>(in_flight),
            static_cast<std::uint64_t>(rate * kLength / kSecond), round};
  }
  // The share of its time that it uses in the end.
  double Settle(ReadGrant& grant, double reserve, std::size_t proxies = 1) const {
    for (int i = 0; i < 500; ++i) grant.Observe(Run(grant.reads(), proxies), reserve);
    const ReadGrant::Interval last = Run(grant.reads(), proxies);
    return 1 - static_cast<double>(last.idle) / kLength;
  }
};

TEST(ReadGrant, ALearnerUsesNearlyAllOfItsTime) {
  ReadGrant grant({});
  EXPECT_GE(Loop({.reads_per_second = 200'000, .round = kMillisecond}).Settle(grant, 0.05), 0.9);
}

TEST(ReadGrant, ReadsThatWaitForLongRoundsDoNotMakeRoomForMoreThanTheLoopCanAnswer) {
  ReadGrant grant({});
  const Loop slow{.reads_per_second = 5000, .round = 300 * kMillisecond};
  EXPECT_GE(slow.Settle(grant, 0.05), 0.9);
  EXPECT_LE(grant.reads(), 5000U) << "a second's worth";
}

TEST(ReadGrant, AVoterLeavesItsReserve) {
  ReadGrant grant({});
  const Loop voter{.reads_per_second = 100'000, .round = kMillisecond, .writes = 0.5};
  EXPECT_NEAR(voter.Settle(grant, 0.2), 0.8, 0.1);
}

TEST(ReadGrant, ManyProxiesShareIt) {
  ReadGrant one({});
  ReadGrant many({});
  const Loop loop{.reads_per_second = 100'000, .round = 10 * kMillisecond};
  loop.Settle(one, 0.05);
  loop.Settle(many, 0.05, 10);
  EXPECT_NEAR(static_cast<double>(one.reads()), 10.0 * many.reads(), 0.3 * one.reads());
}

TEST(ReadGrant, StaysAsItIsWhileNobodyUsesIt) {
  ReadGrant grant({.first = 100});
  for (int i = 0; i < 10; ++i) grant.Observe({kLength, kLength / 2, 49, 10'000, 0}, 0.1);
  EXPECT_EQ(grant.reads(), 100U) << "it does not grow";
  for (int i = 0; i < 10; ++i) grant.Observe({kLength, 0, 0, 0, 0}, 0.1);
  EXPECT_EQ(grant.reads(), 100U) << "nor shrink, as no read is to blame";
  grant.Observe({kLength, kLength / 2, 50, 10'000, 0}, 0.1);
  EXPECT_GT(grant.reads(), 100U);
}

TEST(ReadGrant, AFullLoopLosesAnUnusedGrantWithinHalfASecond) {
  ReadGrant grant({});
  Loop({.reads_per_second = 400'000, .round = kMillisecond}).Settle(grant, 0.05);
  ASSERT_GT(grant.reads(), 8000U);
  for (int i = 0; i < 5; ++i) grant.Observe({kLength, 0, 1000, 40'000, kMillisecond}, 0.05);
  EXPECT_NEAR(grant.reads(), 950, 50);
}

TEST(ReadGrant, AUsedUpQuotaStopsItsGrowthButLeavesRoomForSmallReadsAndWatches) {
  ReadGrant grant({});
  for (int i = 0; i < 100; ++i) {
    grant.Observe({.length = kLength,
                   .idle = kLength / 2,
                   .in_flight = grant.reads(),
                   .answered = 100'000,
                   .quota = kLength},
                  0.05);
    ASSERT_NEAR(grant.reads(), 300, 70);
  }
  EXPECT_EQ(grant.busy(), 100U);
  EXPECT_FALSE(grant.overloaded());
}

TEST(ReadGrant, ALongRoundIsForgottenOnceThereAreShorterOnes) {
  ReadGrant grant({});
  Loop loop{.reads_per_second = 10'000, .round = kSecond};
  loop.Settle(grant, 0.05);
  const std::uint32_t before = grant.reads();
  loop.round = kMillisecond;
  loop.Settle(grant, 0.05);
  EXPECT_LT(grant.reads(), before / 5);
}

TEST(ReadGrant, ASaturatedWorkerMakesItBusyButLeavesRoomForSmallReadsAndWatches) {
  ReadGrant grant({});
  const ReadGrant::Interval working{.length = kLength, .idle = kLength, .worker = kLength};
  grant.Observe(working, 0.05);
  EXPECT_LT(grant.busy(), 50U) << "one long read";
  for (int i = 0; i < 10; ++i) grant.Observe(working, 0.05);
  EXPECT_GE(grant.busy(), 90U);
  EXPECT_FALSE(grant.overloaded());
  EXPECT_EQ(grant.reads(), ReadGrant::Options().first);
  for (int i = 0; i < 30; ++i) grant.Observe({.length = kLength, .idle = kLength / 2}, 0.05);
  EXPECT_EQ(grant.busy(), 50U);
}

TEST(ReadGrant, IsOverloadedAfterASecondWithoutTimeLeft) {
  ReadGrant grant({});
  const ReadGrant::Interval busy{kLength, 0, 1000, 1000, 0};
  for (int i = 0; i < 9; ++i) grant.Observe(busy, 0.1);
  EXPECT_FALSE(grant.overloaded());
  grant.Observe(busy, 0.1);
  EXPECT_TRUE(grant.overloaded());
  grant.Observe({kLength, kLength / 2, 1000, 1000, 0}, 0.1);
  EXPECT_FALSE(grant.overloaded());
}

}  // namespace
}  // namespace coppice::node
