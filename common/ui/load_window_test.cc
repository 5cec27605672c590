#include "common/ui/load_window.h"

#include <gtest/gtest.h>

namespace coppice::ui {
namespace {

TEST(LoadWindow, AveragesABlipOverFiveSecondsAndThenForgetsIt) {
  LoadWindow window;
  EXPECT_EQ(window.Average(), NodeLoad());
  window.Add({.at = 0, .io = {{0, 0}}});
  for (int second = 1; second <= 6; ++second) {
    window.Add({.at = second * kSecond, .io = {{kSecond, 0}}, .reads = 7});
    EXPECT_EQ(window.Average(1).mean, second == 1 ? 100U : 0U);
    EXPECT_EQ(window.Average().busiest, second <= 5 ? 20U : 0U);
    EXPECT_EQ(window.Average().reads, second <= 5 ? 7U : 0U);
  }
}

TEST(LoadWindow, IdleLoopsAreCapacityOnlyWhileThereIsCpuForThem) {
  LoadWindow window;
  LoadCounters counters{.io = std::vector<LoopFigures>(16)};
  window.Add(counters);
  counters.at = kSecond;
  counters.io[0].runnable_us = kSecond;
  window.Add(counters);
  EXPECT_EQ(window.Average(1), (NodeLoad{.mean = 6, .busiest = 100}));
  counters.at = 2 * kSecond;
  counters.cpu_us = 950'000;
  window.Add(counters);
  EXPECT_EQ(window.Average(1).mean, 95U);
}

}  // namespace
}  // namespace coppice::ui
