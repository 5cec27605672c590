#include "proxy/routing/hedge_policy.h"

#include <gtest/gtest.h>

namespace coppice::proxy {
namespace {

class HedgePolicyTest : public testing::Test {
 protected:
  void AnswerFor(Micros duration, Micros latency) {
    for (const Time end = now + duration; now < end; now += kMillisecond) {
      policy.Answered(now, ReadMode::kLinearizable, latency);
    }
  }

  Time now = kSecond;
  HedgePolicy policy{HedgeOptions{}};
};

TEST_F(HedgePolicyTest, TheDelayFollowsALastingChangeAndIgnoresAStall) {
  AnswerFor(kSecond, kMillisecond);
  AnswerFor(200 * kMillisecond, 2 * kSecond);
  AnswerFor(100 * kMillisecond, kMillisecond);
  EXPECT_EQ(policy.Delay(ReadMode::kLinearizable), 30 * kMillisecond);
  AnswerFor(kSecond, 60 * kMillisecond);
  EXPECT_EQ(policy.Delay(ReadMode::kLinearizable), 180 * kMillisecond);
  EXPECT_EQ(policy.Delay(ReadMode::kBounded), 30 * kMillisecond);
}

TEST_F(HedgePolicyTest, TheBudgetIsThreePercentAndABurst) {
  for (int i = 0; i < 10'000; ++i) policy.Sent(now, ReadMode::kBounded);
  int hedges = 0;
  for (int i = 0; i < 10'000; ++i) {
    for (; policy.HasBudget(); ++hedges) policy.Spend();
    policy.Sent(now, ReadMode::kBounded);
  }
  EXPECT_NEAR(hedges, 20 + 300, 1);
}

TEST_F(HedgePolicyTest, OneReadASecondGetsTheShortestDelayWhileTheBudgetIsUnused) {
  AnswerFor(kSecond, 60 * kMillisecond);
  EXPECT_EQ(policy.Sent(now, ReadMode::kLinearizable), 30 * kMillisecond);
  EXPECT_EQ(policy.Sent(now, ReadMode::kLinearizable), 180 * kMillisecond);
  policy.Spend();
  EXPECT_EQ(policy.Sent(now + kSecond, ReadMode::kLinearizable), 180 * kMillisecond);
}

}  // namespace
}  // namespace coppice::proxy
