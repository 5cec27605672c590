#include "common/io/timer.h"

#include <gtest/gtest.h>

#include <optional>

namespace coppice::io {
namespace {

class OwnedTimerTest : public testing::Test, protected Clock {
 protected:
  Time Now() const override { return now; }
  std::int64_t UnixMicros() const override { return now; }

  void TurnAt(Time time) {
    now = time;
    loop.DriveWake();
    loop.DriveTurn([] {});
  }

  Time now = 0;
  Loop loop{"timer", *this};
  std::optional<Timer> timer{std::in_place, loop};
  int runs = 0;
};

TEST_F(OwnedTimerTest, SettingItAgainCancelsTheEarlierTask) {
  timer->At(kSecond, [this] { runs += 10; });
  timer->At(2 * kSecond, [this] { ++runs; });
  TurnAt(kSecond);
  EXPECT_TRUE(timer->pending());
  TurnAt(2 * kSecond);
  EXPECT_EQ(runs, 1);
  EXPECT_FALSE(timer->pending());
}

TEST_F(OwnedTimerTest, DestroyingItCancelsTheTask) {
  timer->At(kSecond, [this] { ++runs; });
  timer.reset();
  TurnAt(kSecond);
  EXPECT_EQ(runs, 0);
}

TEST_F(OwnedTimerTest, TheTaskMaySetItAgainOrDestroyIt) {
  timer->At(kSecond, [this] {
    EXPECT_FALSE(timer->pending());
    timer->At(2 * kSecond, [this] {
      timer.reset();
      ++runs;
    });
  });
  TurnAt(kSecond);
  EXPECT_TRUE(timer->pending());
  TurnAt(2 * kSecond);
  EXPECT_EQ(runs, 1);
}

}  // namespace
}  // namespace coppice::io
