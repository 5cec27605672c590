#include "common/ui/load_window.h"

#include <gtest/gtest.h>

#include "common/ui/testing/polled_cluster.h"

namespace coppice::ui {
namespace {

TEST(LoadWindow, AveragesABlipOverFiveSecondsAndThenForgetsIt) {
  LoadWindow window;
  EXPECT_EQ(window.Average().ByteSizeLong(), 0U);
  window.Add({.at = 0, .io = {{0, 0}}});
  for (int second = 1; second <= 6; ++second) {
    window.Add({.at = second * kSecond, .io = {{kSecond, 0}}, .reads = 7});
    EXPECT_EQ(window.Average(1).mean(), second == 1 ? 100U : 0U);
    EXPECT_EQ(window.Average().busiest(), second <= 5 ? 20U : 0U);
    EXPECT_EQ(window.Average().reads(), second <= 5 ? 7U : 0U);
  }
}

TEST(LoadWindow, IdleLoopsAreCapacityOnlyWhileThereIsCpuForThem) {
  LoadWindow window;
  LoadCounters counters{.io = std::vector<LoopFigures>(16), .cores = 16};
  window.Add(counters);
  counters.at = kSecond;
  counters.io[0].runnable_us = kSecond;
  window.Add(counters);
  EXPECT_EQ(window.Average(1).SerializeAsString(),
            FromText<NodeLoad>("mean: 6 busiest: 100 loops: 16 serving: 6").SerializeAsString());
  counters.at = 2 * kSecond;
  counters.cpu_us = 1'900'000;
  counters.cores = 2;
  window.Add(counters);
  EXPECT_EQ(window.Average(1).mean(), 95U);
  EXPECT_EQ(window.Average(1).busiest(), 95U);
}

NodeLoad LoadOfOneSecond(LoadCounters counters) {
  LoadWindow window;
  window.Add({.io = std::vector<LoopFigures>(counters.io.size()),
              .cpu_wait_us = std::vector<std::uint64_t>(counters.cpu_wait_us.size())});
  counters.at = kSecond;
  window.Add(counters);
  return window.Average(1);
}

TEST(LoadWindow, WorkersCountTowardsTheirStages) {
  NodeLoad load = LoadOfOneSecond(
      {.core = {300'000}, .worker_us = {0, 500'000, 900'000, 200'000}, .apply_us = 400'000});
  EXPECT_EQ(load.SerializeAsString(),
            FromText<NodeLoad>("core: 30 apply: 50 engine: 90 send: 20").SerializeAsString());
  EXPECT_EQ(BusiestWriteStage(load).name, "engine");
  load = LoadOfOneSecond({.core = {980'000}, .apply_us = 400'000});
  EXPECT_EQ(load.SerializeAsString(), FromText<NodeLoad>("core: 98 apply: 40").SerializeAsString())
      << "without workers";
  EXPECT_EQ(BusiestWriteStage(load).name, "core");
}

TEST(LoadWindow, WritesAreNotServing) {
  NodeLoad load = LoadOfOneSecond({.io = {{50'000}, {50'000}},
                                   .core = {900'000},
                                   .cpu_us = kSecond,
                                   .cores = 1,
                                   .apply_us = 600'000});
  EXPECT_EQ(load.mean(), 100U);
  EXPECT_EQ(load.serving(), 10U);
  load = LoadOfOneSecond({.io = {{kSecond}}, .cpu_us = kSecond, .cores = 1, .apply_us = 450'000});
  EXPECT_EQ(load.serving(), 10U) << "one loop does both";
}

TEST(LoadWindow, TheLongestWaitForACpuCounts) {
  EXPECT_EQ(LoadOfOneSecond({.cpu_wait_us = {100'000, 600'000, 0}}).cpu_wait(), 60U);
}

}  // namespace
}  // namespace coppice::ui
