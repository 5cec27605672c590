#include "common/node/core/lag_meter.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <cstdint>
#include <utility>

namespace coppice::node {
namespace {

struct LagMeterTest : testing::Test {
  void Step(bool pending = false, bool awaits_etcd = false) {
    meter.Step(now, {Index(own), pending, awaits_etcd, was_ready});
    const Trouble next = DecideLag({.lag = meter.lag(), .before = trouble}).trouble;
    changes += std::exchange(trouble, next) != next ? 1 : 0;
  }
  // Each side applies so many entries per 100 ms.
  void Pass(Micros time, std::uint64_t others_pace, std::uint64_t own_pace) {
    for (const Time until = now + time; now < until;) {
      now += 100 * kMillisecond;
      others += others_pace;
      own = std::min(own + own_pace, others);
      meter.Reported(now, Index(others));
      Step();
    }
  }
  void CommitAndApplyAfter(Micros wait) {
    meter.Applying(now, Index(own), Index(own + 1));
    now += wait;
    others = ++own;
    meter.Applying(now, Index(own), Index(own));
    Step();
  }
  bool slow() const { return trouble == Trouble::kSlow; }

  LagMeter meter{400 * kMillisecond};
  Time now = kSecond;
  std::uint64_t others = 0;
  std::uint64_t own = 0;
  bool was_ready = true;
  Trouble trouble = Trouble::kNone;
  int changes = 0;
};

TEST_F(LagMeterTest, ANodeIsSlowUntilItHasKeptUpForAWhile) {
  Pass(kSecond, 1000, 10);
  Pass(4 * kSecond, 0, 10);
  EXPECT_FALSE(slow());
  Pass(8 * kSecond, 0, 10);
  EXPECT_TRUE(slow());
  Pass(kSecond, 0, 100000);
  EXPECT_TRUE(slow());
  Pass(WaitTimes::kRemembered, 0, 0);
  EXPECT_FALSE(slow());
  EXPECT_EQ(changes, 2);
}

TEST_F(LagMeterTest, ADelayNearTheLimitDoesNotFlap) {
  Pass(6 * kSecond, 10, 0);
  for (int i = 0; i < 10; ++i) {
    Pass(3 * kSecond, 10, 20);  // down to 3 s behind
    Pass(10 * kSecond, 10, 10);
    Pass(3 * kSecond, 10, 0);
  }
  EXPECT_EQ(changes, 1);
}

TEST_F(LagMeterTest, ASteadyShortDelayIsNotSlow) {
  Pass(4 * kSecond, 1000, 0);
  Pass(60 * kSecond, 1000, 1000);
  EXPECT_EQ(changes, 0);
}

TEST_F(LagMeterTest, ACommandThatHoldsUpAllNodesMakesNoneSlow) {
  Pass(kSecond, 10, 10);
  Pass(60 * kSecond, 0, 0);
  Pass(3 * kSecond, 1000, 0);
  Pass(10 * kSecond, 10, 1000);
  EXPECT_EQ(changes, 0);
}

TEST_F(LagMeterTest, TheMostAdvancedSurvivorIsNotSlow) {
  Pass(12 * kSecond, 1000, 1);
  ASSERT_TRUE(slow());
  others = own;
  Pass(LagMeter::kReportValid + WaitTimes::kRemembered + kSecond, 1, 1);
  EXPECT_FALSE(slow());
}

TEST_F(LagMeterTest, ASlowerVotersReportDoesNotHideAFasterOne) {
  for (int i = 0; i < 12; ++i) {
    Pass(kSecond, 1000, 1);
    meter.Reported(now, Index(own));
    EXPECT_EQ(meter.front(), Index(others));
  }
  EXPECT_TRUE(slow());
}

TEST_F(LagMeterTest, APauseOfTheProcessIsNeitherSlownessNorAStall) {
  Pass(kSecond, 10, 0);
  Step(/*pending=*/true);
  now += 60 * kSecond;
  Step(/*pending=*/true);
  Pass(kSecond, 10, 0);
  EXPECT_EQ(changes, 0);
}

TEST_F(LagMeterTest, ANodeThatStartsIsNotHeldBackAfterItsReplay) {
  was_ready = false;
  others = 100000;
  Pass(10 * kSecond, 0, 999);
  EXPECT_TRUE(slow());
  Pass(100 * kMillisecond, 0, 999);
  EXPECT_FALSE(slow());
}

TEST_F(LagMeterTest, AStandstillCountsAfterAWhileAndEndsWithAnyProgress) {
  for (const Time until = now + LagVerdict::kStandstillMax; now <= until; now += kSecond) {
    Step(/*pending=*/true);
    EXPECT_EQ(trouble, now == until ? Trouble::kStandstill : Trouble::kNone);
  }
  for (int i = 0; i < 100; ++i, now += kSecond) {
    own += i % 10 == 0 ? 1 : 0;
    Step(/*pending=*/true);
    EXPECT_EQ(trouble, Trouble::kNone);
  }
}

TEST_F(LagMeterTest, WaitingForEtcdCountsAlthoughOtherEntriesAreApplied) {
  for (const Time until = now + LagVerdict::kStandstillMax; now <= until; now += kSecond) {
    ++own;
    Step(/*pending=*/false, /*awaits_etcd=*/true);
    EXPECT_EQ(trouble, now == until ? Trouble::kAwaitsEtcd : Trouble::kNone);
  }
}

TEST_F(LagMeterTest, APipelineThatNeverEmptiesHasShortWaits) {
  for (; own < 1000; ++own, now += 10 * kMillisecond) {
    meter.Applying(now, Index(own), Index(own + 2));
    Step();
    ASSERT_LE(meter.lag().wait_max, 20 * kMillisecond);
  }
}

TEST_F(LagMeterTest, SlowWaitsAddUpUntilAFastOne) {
  for (int i = 0; i < 4; ++i) CommitAndApplyAfter(500 * kMillisecond);
  EXPECT_EQ(meter.lag().slow_for, 2 * kSecond);
  EXPECT_EQ(meter.lag().slow_wait, 500 * kMillisecond);
  CommitAndApplyAfter(kMillisecond);
  EXPECT_EQ(meter.lag().slow_for, 0);
  EXPECT_EQ(meter.lag().wait_max, 500 * kMillisecond);
}

TEST_F(LagMeterTest, ASlowWaitIsForgotten) {
  CommitAndApplyAfter(1500 * kMillisecond);
  Pass(WaitTimes::kRemembered, 0, 0);
  EXPECT_EQ(meter.lag().wait_max, 0);
  CommitAndApplyAfter(1500 * kMillisecond);
  EXPECT_EQ(meter.lag().slow_for, 1500 * kMillisecond);
}

TEST_F(LagMeterTest, ARunningWaitCounts) {
  meter.Applying(now, Index(0), Index(1));
  Pass(3 * kSecond, 0, 0);
  EXPECT_EQ(meter.lag().wait, 3 * kSecond);
  EXPECT_EQ(meter.lag().slow_for, 3 * kSecond);
  EXPECT_EQ(meter.lag().slow_wait, 3 * kSecond);
}

}  // namespace
}  // namespace coppice::node
