#include "common/node/core/pace_check.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <cstdint>
#include <utility>

namespace coppice::node {
namespace {

struct PaceCheckTest : testing::Test {
  // Each side applies so many entries per 100 ms.
  void Pass(Micros time, std::uint64_t others_pace, std::uint64_t own_pace) {
    for (const Time until = now + time; now < until;) {
      now += 100 * kMillisecond;
      others += others_pace;
      own = std::min(own + own_pace, others);
      check.Reported(now, Index(others));
      const bool before = std::exchange(slow, check.Step(now, Index(own), was_ready));
      changes += before != slow ? 1 : 0;
    }
  }

  PaceCheck check;
  Time now = kSecond;
  std::uint64_t others = 0;
  std::uint64_t own = 0;
  bool was_ready = true;
  bool slow = false;
  int changes = 0;
};

TEST_F(PaceCheckTest, ANodeIsSlowUntilItHasKeptUpForAWhile) {
  Pass(kSecond, 1000, 10);
  Pass(4 * kSecond, 0, 10);
  EXPECT_FALSE(slow);
  Pass(8 * kSecond, 0, 10);
  EXPECT_TRUE(slow);
  Pass(4 * kSecond, 0, 100000);
  EXPECT_TRUE(slow);
  Pass(2 * kSecond, 0, 0);
  EXPECT_FALSE(slow);
  EXPECT_EQ(changes, 2);
}

TEST_F(PaceCheckTest, ADelayNearTheLimitDoesNotFlap) {
  Pass(6 * kSecond, 10, 0);
  for (int i = 0; i < 10; ++i) {
    Pass(3 * kSecond, 10, 20);  // down to 3 s behind
    Pass(10 * kSecond, 10, 10);
    Pass(3 * kSecond, 10, 0);
  }
  EXPECT_EQ(changes, 1);
}

TEST_F(PaceCheckTest, ASteadyShortDelayIsNotSlow) {
  Pass(4 * kSecond, 1000, 0);
  Pass(60 * kSecond, 1000, 1000);
  EXPECT_EQ(changes, 0);
}

TEST_F(PaceCheckTest, ACommandThatHoldsUpAllNodesMakesNoneSlow) {
  Pass(kSecond, 10, 10);
  Pass(60 * kSecond, 0, 0);
  Pass(3 * kSecond, 1000, 0);
  Pass(10 * kSecond, 10, 1000);
  EXPECT_EQ(changes, 0);
}

TEST_F(PaceCheckTest, TheMostAdvancedSurvivorIsNotSlow) {
  Pass(12 * kSecond, 1000, 1);
  ASSERT_TRUE(slow);
  others = own;
  Pass(PaceCheck::kReportValid + PaceCheck::kHold + kSecond, 1, 1);
  EXPECT_FALSE(slow);
}

TEST_F(PaceCheckTest, ASlowerVotersReportDoesNotHideAFasterOne) {
  for (int i = 0; i < 12; ++i) {
    Pass(kSecond, 1000, 1);
    check.Reported(now, Index(own));
    EXPECT_EQ(check.front(), Index(others));
  }
  EXPECT_TRUE(slow);
}

TEST_F(PaceCheckTest, APauseOfTheProcessIsNotSlowness) {
  Pass(kSecond, 10, 0);
  now += 60 * kSecond;
  Pass(kSecond, 10, 0);
  EXPECT_EQ(changes, 0);
}

TEST_F(PaceCheckTest, ANodeThatStartsIsNotHeldBackAfterItsReplay) {
  was_ready = false;
  others = 100000;
  Pass(10 * kSecond, 0, 999);
  EXPECT_TRUE(slow);
  Pass(100 * kMillisecond, 0, 999);
  EXPECT_FALSE(slow);
}

}  // namespace
}  // namespace coppice::node
