#include "common/io/hang_finder.h"

#include <gtest/gtest.h>

#include <algorithm>

#include "common/io/loop.h"

namespace coppice::io {
namespace {

// SampledThread feeds a HangFinder with the samples of a made-up thread that is in a turn or task.
class SampledThread {
 public:
  using Verdict = HangFinder::Verdict;
  static constexpr Micros kTimeout = 120 * kSecond;

  explicit SampledThread(ThreadKind kind, Micros timeout = kTimeout) : finder_(kind, timeout) {
    finder_.Step(sample);
  }
  // These return the worst verdict during `length`.
  Verdict Blocks(Micros length) { return Runs(length, 0); }
  Verdict Runs(Micros length, Micros cpu_per_sample = HangFinder::kInterval) {
    Verdict worst = Verdict::kHealthy;
    for (; length > 0; length -= HangFinder::kInterval) {
      sample.cpu += cpu_per_sample;
      worst = std::max(worst, finder_.Step(sample));
    }
    return worst;
  }

  HangFinder::Sample sample{.turn = 1, .cpu = kSecond, .engine_ran = false};

 private:
  HangFinder finder_;
};

constexpr auto kHealthy = HangFinder::Verdict::kHealthy;
constexpr auto kUnhealthy = HangFinder::Verdict::kUnhealthy;
constexpr auto kFatal = HangFinder::Verdict::kFatal;

TEST(HangFinder, ABlockedLoopIsUnhealthyAndThenFatal) {
  SampledThread loop(ThreadKind::kLoop);
  loop.sample.engine_ran = true;
  EXPECT_EQ(loop.Blocks(4 * kSecond), kHealthy);
  EXPECT_EQ(loop.Blocks(115 * kSecond), kUnhealthy);
  EXPECT_EQ(loop.Blocks(kSecond), kFatal);
}

TEST(HangFinder, ALoopThatSpinsIsHung) {
  SampledThread loop(ThreadKind::kLoop);
  EXPECT_EQ(loop.Runs(5 * kSecond), kUnhealthy);
  EXPECT_EQ(loop.Runs(115 * kSecond), kFatal);
}

TEST(HangFinder, ALoopThatPollsForEverIsHung) {
  EXPECT_EQ(SampledThread(ThreadKind::kLoop).Runs(720 * kSecond, 10), kFatal);
}

// The handler that wakes a loop runs before the turn is counted.
TEST(HangFinder, ALoopIsHungBetweenTurnsToo) {
  SampledThread loop(ThreadKind::kLoop, 4 * kSecond);
  loop.sample.turn = 2;
  EXPECT_EQ(loop.Blocks(Loop::kIdleMax + HangFinder::kInterval), kHealthy);
  EXPECT_EQ(loop.Blocks(3 * kSecond), kFatal);
}

TEST(HangFinder, ASlowDiskHasTheWholeTimeoutForEachCall) {
  SampledThread loop(ThreadKind::kLoop);
  for (int call = 0; call < 4; ++call) {
    EXPECT_EQ(loop.Blocks(100 * kSecond), kUnhealthy);
    EXPECT_EQ(loop.Runs(HangFinder::kInterval, 20), kHealthy);
  }
}

TEST(HangFinder, AnIdleWorkerIsHealthy) {
  SampledThread worker(ThreadKind::kUrgentWorker);
  EXPECT_EQ(worker.Blocks(5 * kSecond), kUnhealthy);
  worker.sample.turn = 2;
  EXPECT_EQ(worker.Blocks(3600 * kSecond), kHealthy);
}

TEST(HangFinder, ALargeCommandMayTakeMinutesButNotForEver) {
  SampledThread worker(ThreadKind::kUrgentWorker);
  EXPECT_EQ(worker.Runs(HangFinder::kTaskMax), kHealthy);
  EXPECT_EQ(worker.Runs(SampledThread::kTimeout), kFatal);
}

TEST(HangFinder, AnUrgentWorkerThatWaitsForABusyEngineIsOnlyUnhealthy) {
  SampledThread worker(ThreadKind::kUrgentWorker);
  worker.sample.engine_ran = true;
  EXPECT_EQ(worker.Blocks(3600 * kSecond), kUnhealthy);
}

TEST(HangFinder, ABackgroundTaskIsHealthyWhileItOrTheEngineRuns) {
  SampledThread worker(ThreadKind::kBackgroundWorker);
  EXPECT_EQ(worker.Runs(3600 * kSecond), kHealthy);
  worker.sample.engine_ran = true;
  EXPECT_EQ(worker.Blocks(3600 * kSecond), kHealthy);
  worker.sample.engine_ran = false;
  EXPECT_EQ(worker.Blocks(29 * kSecond), kHealthy);
  EXPECT_EQ(worker.Blocks(90 * kSecond), kUnhealthy);
  EXPECT_EQ(worker.Blocks(kSecond), kFatal);
}

TEST(HangFinder, WithoutATimeoutNothingIsFatal) {
  EXPECT_EQ(SampledThread(ThreadKind::kLoop, 0).Blocks(3600 * kSecond), kUnhealthy);
}

}  // namespace
}  // namespace coppice::io
