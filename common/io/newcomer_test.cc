#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <deque>
#include <set>
#include <string>
#include <vector>

#include "common/io/newcomer_queue.h"
#include "common/io/newcomer_work.h"

namespace coppice::io {
namespace {

using ::testing::ElementsAre;

struct NewcomerQueueTest : ::testing::Test {
  // An item whose client has left is negative.
  std::vector<int> Pop(int count) {
    std::vector<int> items;
    for (int i = 0; i < count; ++i) {
      const auto [item, awaited] = queue.Pop([this](int each) { return !left.contains(each); });
      items.push_back(awaited ? item : -item);
    }
    return items;
  }

  NewcomerQueue<int> queue;
  std::set<int> left;
};

TEST_F(NewcomerQueueTest, OnlyADropLetsTheNewestPassAndOnlyThree) {
  for (int i = 1; i <= 11; ++i) queue.Push({}, i);
  left = {3, 4};
  EXPECT_THAT(Pop(11), ElementsAre(1, 2, -3, -4, 11, 10, 9, 5, 6, 7, 8));
}

TEST_F(NewcomerQueueTest, ClientsThatLeaveCannotKeepTheHeadWaiting) {
  for (int i = 1; i <= 6; ++i) queue.Push({}, i);
  left = {1, 6};
  EXPECT_THAT(Pop(6), ElementsAre(-1, -6, 2, 3, 4, 5));
}

TEST_F(NewcomerQueueTest, AFloodDelaysAndDisplacesOnlyItself) {
  for (int i = 1; i <= 100; ++i) queue.Push({1}, i);
  queue.Push({2}, 777);
  EXPECT_EQ(queue.Evict(100), 100);
  EXPECT_EQ(queue.Evict(100), std::nullopt);
  EXPECT_THAT(Pop(2), ElementsAre(1, 777));
}

// Five times as many clients arrive as are served. In order of arrival alone, each impatient one
// would leave during its work. With the newest first, no patient one would be served.
TEST_F(NewcomerQueueTest, UnderLastingOverloadPatientClientsAndNewOnesAreServed) {
  constexpr Micros kWork = 10 * kMillisecond;
  constexpr Micros kPatience = 5 * kSecond;
  constexpr int kSteps = 10'000;
  struct Arrival {
    Time at;
    bool patient;
  };
  NewcomerQueue<Arrival> arrivals;
  int of_use = 0;
  std::set<Time> patient;
  for (Time now = 0; now < kSteps * kWork; now += kWork) {
    if (now % kSecond == 0) arrivals.Push({}, {*patient.insert(now).first, true});
    for (int i = 0; i < 5; ++i) arrivals.Push({}, {now, false});
    const auto waits = [now](Arrival each) { return each.patient || now - each.at < kPatience; };
    auto next = arrivals.Pop(waits);
    while (!next.awaited) next = arrivals.Pop(waits);
    if (next.item.patient) patient.erase(next.item.at);
    of_use += next.item.patient || now + kWork - next.item.at < kPatience ? 1 : 0;
    ASSERT_TRUE(patient.empty() || now - *patient.begin() <= kPatience + 7 * kWork) << now;
  }
  EXPECT_GT(of_use, kSteps * 3 / 4);
  EXPECT_LE(arrivals.size(), 5U * (kPatience / kWork + 4));
}

// Three clients arrive in the time that two are served, and each waits for five times its work.
TEST_F(NewcomerQueueTest, UnderMildOverloadLittleWorkIsWasted) {
  constexpr Micros kWork = 200 * kMillisecond;
  constexpr Micros kPatience = kSecond;
  constexpr int kSteps = 1000;
  NewcomerQueue<Time> arrivals;
  Time arrival = 0;
  int of_use = 0;
  for (Time now = 0; now < kSteps * kWork; now += kWork) {
    for (; arrival <= now; arrival += kWork * 2 / 3) arrivals.Push({}, arrival);
    const auto waits = [now](Time since) { return now - since < kPatience; };
    auto next = arrivals.Pop(waits);
    while (!next.awaited) next = arrivals.Pop(waits);
    of_use += now + kWork - next.item < kPatience ? 1 : 0;
  }
  EXPECT_GT(of_use, kSteps * 95 / 100);
}

struct NewcomerWorkTest : ::testing::Test, Clock {
  class Job final : public NewcomerWork::Job {
   public:
    Job(NewcomerWorkTest& test, std::string name, std::string key)
        : test_(test), name_(std::move(name)), key_(std::move(key)) {}
    bool IsAwaited() const override { return !test_.left.contains(name_); }
    std::string_view key() const override { return key_; }
    void Begin() override { test_.log += " begin:" + name_; }
    void Work() override {}
    void Done() override { test_.log += " done:" + name_; }
    void Drop() override { test_.log += " drop:" + name_; }

   private:
    NewcomerWorkTest& test_;
    const std::string name_;
    const std::string key_;
  };

  Time Now() const override { return kSecond; }
  std::int64_t UnixMicros() const override { return kSecond; }
  NewcomerWork::Workers Workers() {
    const auto run = [this](const std::function<void()>& act, std::function<void()> done) {
      act();
      finished.push_back(std::move(done));
    };
    return {[run] { return run; }, cpus};
  }
  void Add(NewcomerWork& to, const std::string& name, const std::string& key = "") {
    to.Add({}, std::make_unique<Job>(*this, name, key));
  }
  // Returns what a turn does, in which `count` workers finish.
  std::string Turn(int count = 0) {
    loop.DriveTurn([&] {
      for (int i = 0; i < count; ++i, finished.pop_front()) finished.front()();
    });
    return std::exchange(log, {});
  }

  Loop loop{"test", *this};
  const std::shared_ptr<NewcomerCpus> cpus = std::make_shared<NewcomerCpus>(2);
  std::deque<std::function<void()>> finished;
  std::set<std::string> left;
  std::string log;
  NewcomerWork work{loop, Workers(), 1000};
};

TEST_F(NewcomerWorkTest, LoopsShareTheCpusButEachRunsOneJob) {
  NewcomerWork other(loop, Workers(), 1000);
  for (const char* name : {"a", "b", "c"}) Add(work, name);
  EXPECT_EQ(Turn(), " begin:a begin:b");
  for (const char* name : {"x", "y"}) Add(other, name);
  EXPECT_EQ(Turn(), " begin:x");
  EXPECT_EQ(Turn(1), " done:a");
  EXPECT_EQ(Turn(1), " done:b begin:c");
  Turn(2);
  Turn(1);
  EXPECT_TRUE(work.idle() && other.idle());
  EXPECT_EQ(cpus->busy, 0);
}

TEST_F(NewcomerWorkTest, AJobBeginsAfterThatOfTheSameKeyIsDone) {
  Add(work, "a", "alice");
  Add(work, "b", "alice");
  Add(work, "c", "bob");
  EXPECT_EQ(Turn(), " begin:a begin:c");
  EXPECT_EQ(Turn(1), " done:a begin:b");
}

TEST_F(NewcomerWorkTest, AFurtherStepGoesFirstAndAbandonedJobsAreCounted) {
  metrics::Registry metrics;
  work.AddMetrics(metrics, "jobs", "Jobs");
  for (const char* name : {"a", "b", "c", "d"}) Add(work, name);
  Turn();
  EXPECT_EQ(metrics.Gauge("coppice_jobs_waiting"), 2);
  work.Continue(std::make_unique<Job>(*this, "x", ""));
  left = {"c"};
  EXPECT_EQ(Turn(2), " done:a done:b begin:x drop:c begin:d");
  EXPECT_EQ(metrics.Gauge("coppice_jobs_waiting"), 0);
  EXPECT_THAT(metrics.Render(), ::testing::HasSubstr("coppice_jobs_abandoned_total 1\n"));
}

TEST_F(NewcomerWorkTest, ManyAbandonedJobsAreDroppedOverSeveralTurns) {
  left = {"a"};
  for (int i = 0; i < 100; ++i) Add(work, "a");
  Turn();
  EXPECT_FALSE(work.idle());
  Turn();
  EXPECT_TRUE(work.idle());
}

}  // namespace
}  // namespace coppice::io
