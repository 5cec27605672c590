// What resuming watches cost a backend, counted in the rows that it reads for them.

#include <gtest/gtest.h>

#include <deque>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "common/mvcc/testing/harness.h"
#include "common/replica/watch/watch_history.h"
#include "proxy/testing/watch_test_sink.h"
#include "proxy/testing/watch_world.h"

namespace coppice::proxy {
namespace {

constexpr std::size_t kReplayNoise = 3000;  // rows that no watcher wants
constexpr std::size_t kReplayWatches = 200;

// A mux with few catch-ups at a time, whose backends read one real store. The parameter is the size
// of the store's ring: it holds all of the history, or next to nothing.
class WatchReplayTest : public testing::TestWithParam<std::size_t> {
 protected:
  WatchReplayTest() {
    world_.link_options = {};
    for (std::size_t i = 0; i < 2; ++i) {
      world_.backends.push_back(
          std::make_unique<HubBackend>(replica::WatchHubOptions{.rows_max = 50}));
      world_.Connect(i);
    }
  }

  static std::string Name(std::size_t i) { return "/node/" + std::to_string(10'000 + i); }
  void WriteNoise(std::size_t rows = kReplayNoise) {
    for (std::size_t i = 0; i < rows; ++i) store_.Put("/pod/" + std::to_string(i % 100), "v");
  }
  void WriteEach(const std::string& suffix, const std::string& value) {
    for (std::size_t i = 0; i < kReplayWatches; ++i) store_.Put(Name(i) + suffix, value);
  }
  TestSink& Watch(const mvcc::WatchSpec& spec) {
    TestSink& sink = sinks_.emplace_back();
    world_.Prepare(sink, spec);
    return sink;
  }

  void Read(replica::WatchHub& hub) {
    hub.OnView(store_.View().revision, 0);
    const std::optional<replica::NeedHistory> need = hub.PollHistory();
    if (!need.has_value()) return;
    replica::History history;
    if (!ReadRing(store_.store(), *need, history)) history = ReadHistory(store_.store(), *need);
    for (const mvcc::EventBatchPtr& batch : history.batches) scanned_ += batch->events.size();
    for (const mvcc::RangeHistory& found : history.lookups) {
      looked_up_ += found.rows;
      keys_ += found.keys;
    }
    hub.OnHistory(history);
  }
  void Turn() {
    world_.now += kMillisecond;
    for (TestSink& sink : sinks_) {
      if (sink.opened_at == 0) world_.mux.TryOpen(*sink.watcher);
    }
    world_.mux.Poll(world_.now);
    for (auto& [id, link] : world_.links) {
      Read(link->backend.hub);
      do {
        world_.ServerTurn(*link);
      } while (!link->to_backend.empty());
      while (!link->to_proxy.empty()) world_.ProxyFrame(id);
    }
  }
  // Runs until every watcher is up to date, and returns how many turns that took.
  int CatchUp() {
    int turns = 0;
    for (const TestSink& sink : sinks_) {
      while (world_.mux.Complete(*sink.watcher) != store_.View().revision && ++turns < 20'000) {
        Turn();
      }
    }
    EXPECT_LT(turns, 20'000);
    return turns;
  }
  void ExpectEachGot(const std::vector<std::string>& values) {
    for (const TestSink& sink : sinks_) ASSERT_EQ(sink.Values(), values);
  }
  std::size_t rows() const { return scanned_ + looked_up_; }

  mvcc::testing::Harness store_{std::make_unique<mvcc::testing::MemoryPlace>(),
                                {.ring_bytes = GetParam()}};
  std::deque<TestSink> sinks_;
  World world_{0, {.catch_ups_max = 8}};
  std::size_t scanned_ = 0;
  std::size_t looked_up_ = 0;
  std::size_t keys_ = 0;
};

TEST_P(WatchReplayTest, KeysThatResumeTogetherCostLessThanOneScan) {
  WriteNoise();
  WriteEach("", "1");
  for (std::size_t i = 0; i < kReplayWatches; ++i) {
    Watch({.range = mvcc::testing::Key(Name(i)), .start = 2});
  }
  CatchUp();
  ExpectEachGot({"1"});
  EXPECT_LT(rows(), kReplayNoise);
}

TEST_P(WatchReplayTest, PrefixesThatResumeInTurnFromDifferentRevisionsCostTheirEvents) {
  WriteNoise();
  WriteEach("/a", "1");
  WriteEach("/a", "2");
  WriteEach("/b", "3");
  for (std::size_t i = 0; i < kReplayWatches; ++i) {
    const TestSink& sink = Watch({.range = mvcc::testing::Between(Name(i) + "/", Name(i) + "0"),
                                  .prev_kv = true,
                                  .start = static_cast<Revision>(2 + i * 7)});
    CatchUp();
    ASSERT_EQ(sink.events.at(1).prev_value, "1");
  }
  ExpectEachGot({"1", "2", "3"});
  EXPECT_EQ(rows(), 3 * kReplayWatches);
  EXPECT_EQ(keys_, 2 * kReplayWatches);
}

TEST_P(WatchReplayTest, WatchesThatMoveToAnotherBackendCostTheirEvents) {
  for (std::size_t i = 0; i < kReplayWatches; ++i) Watch({.range = mvcc::testing::Key(Name(i))});
  CatchUp();
  world_.Cut(1);
  WriteNoise();
  WriteEach("", "1");
  CatchUp();
  ExpectEachGot({"1"});
  EXPECT_EQ(world_.backends[1]->hub.watchers(), kReplayWatches);
  EXPECT_LT(rows(), kReplayNoise);
}

TEST_P(WatchReplayTest, ARangeWithMostOfTheHistoryIsScanned) {
  WriteNoise();
  const TestSink& sink = Watch({.range = mvcc::testing::Between("/pod/", "/pod0"), .start = 2});
  CatchUp();
  EXPECT_EQ(sink.events.size(), kReplayNoise);
  EXPECT_EQ(rows(), kReplayNoise);
  EXPECT_LT(looked_up_, kReplayNoise / 10);
}

TEST_P(WatchReplayTest, KeysThatTogetherHaveMostOfTheHistoryShareAScan) {
  for (std::size_t i = 0; i < kReplayWatches; ++i) Watch({.range = mvcc::testing::Key(Name(i))});
  CatchUp();
  world_.Cut(1);
  const std::vector<std::string> values(15, "v");
  for (const std::string& value : values) WriteEach("", value);
  CatchUp();
  ExpectEachGot(values);
  EXPECT_LT(rows(), 2 * values.size() * kReplayWatches);
  EXPECT_LT(looked_up_, scanned_ / 2);
}

TEST_P(WatchReplayTest, AnEarlyBurstDoesNotCommitAWatchToScanningTheRest) {
  for (int i = 0; i < 200; ++i) store_.Put("burst", "v");
  WriteNoise(2 * kReplayNoise);
  const TestSink& sink = Watch({.range = mvcc::testing::Key("burst"), .start = 2});
  CatchUp();
  EXPECT_EQ(sink.events.size(), 200U);
  EXPECT_LT(rows(), kReplayNoise);
}

TEST_P(WatchReplayTest, AWatchWithLittleToReadDoesNotWaitForALongScan) {
  store_.Put("rare", "1");
  WriteNoise();
  const TestSink& dense = Watch({.range = mvcc::testing::Between("/pod/", "/pod0"), .start = 2});
  while (dense.events.size() < 200) Turn();
  const TestSink& rare = Watch({.range = mvcc::testing::Key("rare"), .start = 2});
  for (int i = 0; i < 10; ++i) Turn();
  EXPECT_EQ(rare.events.size(), 1U);
  EXPECT_LT(dense.events.size(), kReplayNoise / 2);
}

TEST_P(WatchReplayTest, CatchUpsWithoutEventsDoNotWaitForIdleWatermarks) {
  WriteNoise();
  for (std::size_t i = 0; i < kReplayWatches; ++i) {
    Watch({.range = mvcc::testing::Key(Name(i)), .start = 2});
  }
  EXPECT_LT(CatchUp(), 500) << "25 rounds of catch-ups, and a turn is a millisecond";
  EXPECT_EQ(rows(), 0U);
}

INSTANTIATE_TEST_SUITE_P(Ring, WatchReplayTest, testing::Values(2000, 64U << 20));

}  // namespace
}  // namespace coppice::proxy
