#include "common/node/core/wait_times.h"

#include <gtest/gtest.h>

namespace coppice::node {
namespace {

TEST(WaitTimes, AFastSyncCountsAsZero) {
  WaitTimes times(100 * kMillisecond);
  times.Began(0);
  EXPECT_EQ(times.Age(99 * kMillisecond), 0);
  times.Ended(99 * kMillisecond);
  EXPECT_EQ(times.RecentMax(kSecond), 0);
}

TEST(WaitTimes, ASlowSyncCountsWhileItRunsAndForAWhileAfter) {
  WaitTimes times(100 * kMillisecond);
  times.Began(0);
  EXPECT_EQ(times.RecentMax(1250 * kMillisecond), 1200 * kMillisecond);
  times.Ended(2 * kSecond);
  times.Began(3 * kSecond);
  times.Ended(3 * kSecond + kMillisecond);
  EXPECT_EQ(times.Age(4 * kSecond), 0);
  EXPECT_EQ(times.RecentMax(4 * kSecond), 2 * kSecond);
  EXPECT_EQ(times.RecentMax(2 * kSecond + WaitTimes::kRemembered), 0);
}

}  // namespace
}  // namespace coppice::node
