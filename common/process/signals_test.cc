#include "common/process/signals.h"

#include <gtest/gtest.h>

#include <csignal>

namespace coppice::process {
namespace {

TEST(StopSignals, EachStageReceivesItsOwnSignalOnTheLoop) {
  io::Loop loop("test");
  int calls = 0;
  for (const int number : {SIGTERM, SIGINT}) {
    const int before = calls;
    const StopSignals signals(loop, [&] {
      ++calls;
      loop.Stop();
    });
    std::raise(number);
    EXPECT_EQ(calls, before);
    loop.Run();
    EXPECT_EQ(calls, before + 1);
  }
}

volatile std::sig_atomic_t g_passed_on = 0;

TEST(StopSignals, ASignalThatTheLoopMissedGoesToTheEarlierHandler) {
  const auto earlier = std::signal(SIGTERM, [](int number) { g_passed_on = number; });
  io::Loop loop("test");
  {
    const StopSignals signals(loop, [] { ADD_FAILURE() << "the loop never ran"; });
    std::raise(SIGTERM);
    EXPECT_EQ(+g_passed_on, 0);
  }
  EXPECT_EQ(+g_passed_on, SIGTERM);
  std::signal(SIGTERM, earlier);
}

void SignalTwiceWithoutRunningTheLoop() {
  io::Loop loop("test");
  const StopSignals signals(loop, [] {});
  std::raise(SIGTERM);
  std::raise(SIGINT);
}

TEST(StopSignalsDeathTest, ASecondSignalExitsEvenIfTheLoopIsBusy) {
  EXPECT_EXIT(SignalTwiceWithoutRunningTheLoop(), testing::ExitedWithCode(128 + SIGINT), "");
}

}  // namespace
}  // namespace coppice::process
