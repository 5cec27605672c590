#include "common/io/ticker.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <vector>

namespace coppice::io {
namespace {

class TickerTest : public testing::Test, protected Clock {
 protected:
  using Times = std::vector<Time>;

  TickerTest() {
    ticker.RestWhile([this] { return unused; });
    loop.SetQuiescence([this](bool /*blocking*/) { ticker.AfterTurn(); });
    ticker.Start();
  }
  Time Now() const override { return now; }
  std::int64_t UnixMicros() const override { return now; }

  void Turn() {
    loop.DriveWake();
    loop.DriveTurn([] {});
  }
  // Returns the times of the ticks since the last call. All times are in milliseconds.
  Times RunUntil(Time end_ms) {
    while (loop.NextTimer() <= end_ms * kMillisecond) {
      now = std::max(now, loop.NextTimer());
      Turn();
    }
    now = end_ms * kMillisecond;
    return std::exchange(ticks_ms, {});
  }

  Time now = 30 * kMillisecond;
  bool unused = true;
  Times ticks_ms;
  Micros lateness = 0;
  Loop loop{"test", *this};
  Ticker ticker{loop, [this](Micros late) {
                  ticks_ms.push_back(now / kMillisecond);
                  lateness = late;
                }};
};

TEST_F(TickerTest, RestsOnMultiplesOfItsIntervalOnlyWhileUnused) {
  unused = false;
  EXPECT_EQ(RunUntil(350), (Times{130, 230, 330}));
  unused = true;
  EXPECT_EQ(RunUntil(1600), (Times{430, 500, 1000, 1500}));
}

TEST_F(TickerTest, WorkBetweenTwoRestingTicksBringsATickAtOnceThatIsNotLate) {
  RunUntil(820);
  unused = false;
  Turn();
  EXPECT_EQ(RunUntil(820), Times{820});
  EXPECT_EQ(lateness, 0);
  EXPECT_EQ(RunUntil(1050), (Times{920, 1020}));
}

TEST_F(TickerTest, NewsBringsAtMostOneTickPerIntervalAndPostponesNone) {
  RunUntil(500);
  Times ticks;
  for (Time ms = 510; ms <= 1000; ms += 10) {
    ticker.EndRest();
    for (const Time tick : RunUntil(ms)) ticks.push_back(tick);
  }
  EXPECT_EQ(ticks, (Times{600, 700, 800, 900, 1000}));
  RunUntil(1450);
  Turn();
  ticker.EndRest();
  EXPECT_EQ(RunUntil(1460), Times{1450});
  ticker.EndRest();
  EXPECT_EQ(RunUntil(1600), Times{1500});
}

TEST_F(TickerTest, APauseOfTheProcessDuringARestShowsAsLateness) {
  RunUntil(600);
  now = 3 * kSecond;
  unused = false;
  Turn();
  EXPECT_EQ(lateness, 2 * kSecond);
}

}  // namespace
}  // namespace coppice::io
