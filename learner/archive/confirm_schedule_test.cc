#include "learner/archive/confirm_schedule.h"

#include <gtest/gtest.h>

namespace coppice::learner {
namespace {

TEST(ConfirmSchedule, AnIdleLearnerWaitsAnIntervalAfterItsStart) {
  ConfirmSchedule schedule(kSecond, 5, /*has_stamp=*/true);
  EXPECT_FALSE(schedule.Step(kSecond, 5));
  EXPECT_FALSE(schedule.Step(60 * kSecond, 5));
  EXPECT_TRUE(schedule.Step(61 * kSecond, 5));
  EXPECT_FALSE(schedule.Step(62 * kSecond, 5));
}

TEST(ConfirmSchedule, AWriteEndsTheWait) {
  ConfirmSchedule schedule(kSecond, 5, /*has_stamp=*/true);
  EXPECT_FALSE(schedule.Step(2 * kSecond, 6));
  EXPECT_TRUE(schedule.Step(3 * kSecond, 6));
}

TEST(ConfirmSchedule, AStoreWithoutAStampAsksAtOnce) {
  ConfirmSchedule schedule(kSecond, 5, /*has_stamp=*/false);
  EXPECT_TRUE(schedule.Step(kSecond, 5));
  EXPECT_FALSE(schedule.Step(2 * kSecond, 5));
}

}  // namespace
}  // namespace coppice::learner
