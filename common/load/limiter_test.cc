#include "common/load/limiter.h"

#include <gtest/gtest.h>

#include <thread>

namespace coppice::load {
namespace {

constexpr Time kLimiterStart = 1000 * kSecond;

Limit RateOf(std::string name, double requests, std::uint64_t bytes = 0) {
  return {std::move(name), "etl", std::nullopt, requests, bytes};
}

TEST(Limiter, PassesABurstThenDelaysThenRefuses) {
  const Buckets buckets = Rebuild({}, {RateOf("a", 10)});
  for (int i = 1; i <= 30; ++i) {
    const Verdict verdict = Reserve(buckets, kLimiterStart, 0, 2 * kSecond);
    EXPECT_EQ(verdict.refused_by, nullptr);
    EXPECT_EQ(verdict.wait, std::max(i - 10, 0) * 100 * kMillisecond);
  }
  EXPECT_EQ(Reserve(buckets, kLimiterStart, 0, 2 * kSecond).refused_by, &buckets[0]->limit);
}

TEST(Limiter, HoldsTheRateForBatchesBelowAndAboveTheBurst) {
  for (const std::uint32_t batch : {32U, 128U, 1000U}) {
    const Buckets buckets = Rebuild({}, {RateOf("a", 100)});
    double passed = 0;
    for (Time now = kLimiterStart; now < kLimiterStart + 100 * kSecond; now += kMillisecond) {
      if (Reserve(buckets, now, 0, 0, batch).refused_by == nullptr) passed += batch;
    }
    EXPECT_NEAR(passed, 10'000, 100 + batch) << batch;
  }
}

TEST(Limiter, RefusesABatchThatItCouldNotChargeInFull) {
  const Buckets buckets = Rebuild({}, {RateOf("bytes", 0, 1000), RateOf("a", 2)});
  const Verdict verdict = Reserve(buckets, kLimiterStart, 0, 2 * kSecond, 121);
  EXPECT_EQ(verdict.refused_by, &buckets[1]->limit);
  EXPECT_TRUE(verdict.too_many);
  EXPECT_EQ(Reserve(buckets, kLimiterStart, 0, 0, 120).refused_by, nullptr);
  EXPECT_NE(Reserve(buckets, kLimiterStart + 59 * kSecond, 0, 0).refused_by, nullptr);
}

TEST(Limiter, HoldsTheRateUnderAHundredfoldLoad) {
  const Buckets buckets = Rebuild({}, {RateOf("a", 300)});
  int passed = 0;
  for (Time now = kLimiterStart; now < kLimiterStart + 10 * kSecond; now += 33) {
    passed += Reserve(buckets, now, 0, 0).refused_by == nullptr ? 1 : 0;
  }
  EXPECT_NEAR(passed, 11 * 300, 1);
}

TEST(Limiter, ARefusalChargesNoOtherLimit) {
  const Buckets both = Rebuild({}, {RateOf("wide", 2), RateOf("narrow", 1)});
  EXPECT_EQ(Reserve(both, kLimiterStart, 0, 0).refused_by, nullptr);
  EXPECT_EQ(Reserve(both, kLimiterStart, 0, 0).refused_by, &both[1]->limit);
  EXPECT_EQ(Reserve({both[0]}, kLimiterStart, 0, 0).refused_by, nullptr);
}

TEST(Limiter, AHugeResponseLeavesABoundedDebt) {
  const Buckets buckets = Rebuild({}, {RateOf("a", 0, 1000)});
  Settle(buckets, kLimiterStart, Reserve(buckets, kLimiterStart, 10, 0).estimate, 1'000'000'000);
  EXPECT_NE(Reserve(buckets, kLimiterStart + kLimitDebtMax - 1, 10, 0).refused_by, nullptr);
  EXPECT_EQ(Reserve(buckets, kLimiterStart + kLimitDebtMax, 10, 0).refused_by, nullptr);
}

TEST(Limiter, ChargesAnEstimateUntilTheResponseIsKnown) {
  const Buckets buckets = Rebuild({}, {RateOf("a", 0, 1000)});
  Settle(buckets, 0, 0, 4000);
  const double estimate = Reserve(buckets, kLimiterStart, 0, 0).estimate;
  EXPECT_NE(Reserve(buckets, kLimiterStart, 0, 0).refused_by, nullptr);
  Settle(buckets, kLimiterStart, estimate, std::nullopt);
  EXPECT_EQ(Reserve(buckets, kLimiterStart, 0, 0).refused_by, nullptr);
}

TEST(Limiter, OnlyUnchangedLimitsKeepTheirBuckets) {
  const Buckets old = Rebuild({}, {RateOf("a", 1), RateOf("b", 1)});
  const Buckets rebuilt = Rebuild(old, {RateOf("b", 1), RateOf("a", 2)});
  EXPECT_EQ(rebuilt[0], old[1]);
  EXPECT_NE(rebuilt[1], old[0]);
}

TEST(Limiter, EventsWaitOnlyForTheByteLimit) {
  const Buckets buckets = Rebuild({}, {RateOf("a", 0.1, 1000)});
  EXPECT_EQ(Spend(buckets, kLimiterStart, 1, 0), 0);
  EXPECT_EQ(Spend(buckets, kLimiterStart, 0, 3000), 2 * kSecond);
  EXPECT_EQ(Spend(buckets, kLimiterStart, 1, 0), 10 * kSecond);
}

TEST(Limiter, UrgentRequestsSkipTheDebtButKeepTheRate) {
  const Buckets buckets = Rebuild({}, {RateOf("a", 1, 1000)});
  Spend(buckets, kLimiterStart, 1, 1'000'000);
  for (int i = 0; i < 5; ++i) EXPECT_EQ(SpendUrgently(buckets, kLimiterStart, 10), i * kSecond);
}

TEST(Limiter, ThreadsLoseNoCharge) {
  const Buckets buckets = Rebuild({}, {RateOf("a", 0, 10'000)});
  const auto spend = [&buckets] {
    for (int i = 0; i < 100'000; ++i) Spend(buckets, kLimiterStart, 0, 1);
  };
  std::thread other(spend);
  spend();
  other.join();
  EXPECT_EQ(Spend(buckets, kLimiterStart, 0, 0), 19 * kSecond);
}

}  // namespace
}  // namespace coppice::load
