#include "learner/archive/base_schedule.h"

#include <gtest/gtest.h>

namespace coppice::learner {
namespace {

constexpr Micros kScheduleHour = 3600 * kSecond;

TEST(BaseSchedule, IsDueByAgeOrByTheCostOfTheLog) {
  BaseSchedule schedule(kScheduleHour);
  EXPECT_TRUE(schedule.IsDue(0, 0));
  schedule.HasBase(0);
  EXPECT_FALSE(schedule.IsDue(kScheduleHour - 1, 0));
  EXPECT_TRUE(schedule.IsDue(kScheduleHour, 0));
  for (int i = 0; i < 4095; ++i) schedule.Logged(1);
  EXPECT_FALSE(schedule.IsDue(0, 0));
  schedule.Logged(1);
  EXPECT_TRUE(schedule.IsDue(0, 0));
  EXPECT_FALSE(schedule.IsDue(0, BaseSchedule::kLogBytesMin));
}

TEST(BaseSchedule, BacksOffWhileChainsKeepEnding) {
  BaseSchedule schedule(kScheduleHour);
  Time now = 0;
  const auto pause_after_new_chain = [&] {
    schedule.NeedsBase();
    schedule.Began(now);
    schedule.Ended(now, /*written=*/true);
    const Time ended = now;
    while (schedule.pausing(now)) now += kSecond;
    return (now - ended) / kSecond;
  };
  for (const int seconds : {1, 2, 4, 8, 16, 32, 64, 128, 256, 300, 300}) {
    EXPECT_EQ(pause_after_new_chain(), seconds);
  }
  now += kScheduleHour;
  EXPECT_EQ(pause_after_new_chain(), 1);
}

TEST(BaseSchedule, RepeatsABaseThatFailed) {
  BaseSchedule schedule(kScheduleHour);
  schedule.Began(0);
  schedule.Ended(0, /*written=*/false);
  EXPECT_FALSE(schedule.IsDue(0, 0));
  EXPECT_TRUE(schedule.IsDue(kSecond, 0));
}

}  // namespace
}  // namespace coppice::learner
