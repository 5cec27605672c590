#include "common/process/worker_times.h"

#include <gtest/gtest.h>

#include <future>

#include "common/process/posix_host.h"

namespace coppice::process {
namespace {

class WorkerTimesTest : public testing::Test, public Clock {
 protected:
  Time Now() const override { return now_; }
  std::int64_t UnixMicros() const override { return 0; }

  Time now_ = 1001;
  WorkerTimes times_{*this};
};

TEST_F(WorkerTimesTest, ALongTaskCountsWhileItRuns) {
  const auto engine = times_.Add("engine");
  engine->Begin();
  now_ += 7;
  EXPECT_EQ(times_.Take("send"), 0);
  EXPECT_EQ(times_.Take("engine"), 7);
  now_ += 4;
  engine->End();
  now_ += 100;
  EXPECT_EQ(times_.Take("engine"), 4);
  EXPECT_EQ(times_.Take("engine"), 0);
}

TEST_F(WorkerTimesTest, TheBusiestWorkerOfANameCounts) {
  const auto first = times_.Add("send");
  const auto second = times_.Add("send");
  first->Begin();
  now_ += 5;
  second->Begin();
  now_ += 3;
  EXPECT_EQ(times_.Take("send"), 8);
  first->End();
  now_ += 2;
  EXPECT_EQ(times_.Take("send"), 2);
}

TEST_F(WorkerTimesTest, EndedWorkersDoNotAccumulate) {
  const std::weak_ptr<TaskTime> ended = times_.Add("state");
  times_.Add("state");
  EXPECT_TRUE(ended.expired());
}

TEST(PosixHost, TimesEachWorkerThatItMakes) {
  PosixHost host;
  const auto loop = host.MakeLoop("test");
  std::promise<void> worked;
  const auto worker = host.MakeWorker(*loop, "engine", Host::Urgency::kAllWait);
  const auto work = [&] {
    const Time until = host.clock().Now() + kMillisecond;
    while (host.clock().Now() < until) continue;
    worked.set_value();
  };
  worker->Run(work, [] {});
  worked.get_future().wait();
  EXPECT_GE(host.TakeWorkerTime("engine"), kMillisecond);
  EXPECT_EQ(host.TakeWorkerTime("send"), 0);
}

}  // namespace
}  // namespace coppice::process
