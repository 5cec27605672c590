// The hubs of several loops, over one store and one EventMemory.

#include <gtest/gtest.h>

#include <deque>
#include <memory>
#include <string>

#include "common/mvcc/testing/event_ballast.h"
#include "common/mvcc/testing/harness.h"
#include "common/replica/testing/test_sink.h"
#include "common/replica/watch/watch_connection.h"
#include "common/replica/watch/watch_events.h"
#include "common/replica/watch/watch_history.h"

namespace coppice::replica {
namespace {

class WatchMemoryTest : public testing::Test {
 protected:
  TestSink& Watch(WatchHub& hub, const mvcc::WatchSpec& spec) {
    TestSink& sink = sinks_.emplace_back();
    sink.watcher = hub.Prepare(spec, sink);
    EXPECT_TRUE(hub.TryOpen(*sink.watcher));
    return sink;
  }
  void Settle() {
    for (int turn = 0; turn < 100; ++turn) {
      WatchHub& hub = turn % 2 == 0 ? first_ : second_;
      std::vector<mvcc::EventBatchPtr> batches;
      store_.store().EventsFrom(hub.revision() + 1, 100, batches);
      for (const auto& batch : batches) hub.OnBatch(batch);
      hub.OnView(store_.View().revision, 0);
      hub.Continue();
      const auto need = hub.PollHistory();
      if (!need) continue;
      History history;
      if (!ReadRing(store_.store(), *need, history)) history = ReadHistory(store_.store(), *need);
      hub.OnHistory(history);
    }
  }

  Budget budget_{SIZE_MAX};
  const mvcc::EventMemory memory_{{.held = 100'000, .revision = 30'000, .step = 2000}, budget_};
  mvcc::testing::Harness store_{std::make_unique<mvcc::testing::MemoryPlace>(),
                                {.values = {.bytes = 0, .value_min = 1}}};
  std::deque<TestSink> sinks_;
  WatchHub first_{{.memory = memory_}, 1, 0};
  WatchHub second_{{.memory = memory_}, 1, 0};
  const mvcc::KeyRange all_ = mvcc::KeyRange::FromWire("a", "z");
  const std::string large_ = std::string(10'000, 'v');
};

TEST_F(WatchMemoryTest, LoopsAndReplaysShareOneCopy) {
  Watch(first_, {.range = all_});
  Watch(second_, {.range = all_});
  store_.Put("k", large_);
  Settle();
  Watch(second_, {.range = all_, .start = 2});
  Settle();
  for (const TestSink& sink : sinks_) EXPECT_EQ(sink.shared, sinks_[0].shared);
  EXPECT_EQ(budget_.used(), CostOf(*sinks_[0].shared));
}

TEST_F(WatchMemoryTest, OnlyWhatExceedsTheReserveIsChargedToTheBudget) {
  const mvcc::EventMemory memory({.reserved = 5000}, budget_);
  auto small = mvcc::Ballast(memory, 3000);
  const auto large = mvcc::Ballast(memory, 4000);
  EXPECT_EQ(budget_.used(), memory.used() - 5000);
  small = nullptr;
  EXPECT_EQ(budget_.used(), 0U);
}

TEST_F(WatchMemoryTest, LargeEventsWaitForMemoryWhileSmallOnesFlow) {
  const TestSink& wide = Watch(first_, {.range = all_});
  const TestSink& narrow = Watch(first_, {.range = mvcc::KeyRange::FromWire("s", "")});
  auto ballast = mvcc::Ballast(memory_, 150'000);
  store_.Put("k", large_);
  store_.Put("s", "small");
  Settle();
  EXPECT_TRUE(wide.events.empty());
  EXPECT_EQ(narrow.events.size(), 1U);
  ballast = nullptr;
  Settle();
  EXPECT_EQ(wide.events.size(), 2U);
}

TEST_F(WatchMemoryTest, AnOversizedDeleteSparesWatchersWhoseEventsFit) {
  for (char key = 'a'; key <= 'j'; ++key) store_.Put(std::string(1, key), large_);
  store_.Reopen();  // the values are on disk
  Settle();
  const TestSink& wide = Watch(first_, {.range = all_, .prev_kv = true});
  const TestSink& plain = Watch(first_, {.range = all_});
  const TestSink& last =
      Watch(first_, {.range = mvcc::KeyRange::FromWire("j", ""), .prev_kv = true});
  store_.Delete(all_);
  Settle();
  EXPECT_EQ(wide.reason, kWatchTooLarge);
  EXPECT_EQ(plain.events.size(), 10U);
  ASSERT_EQ(last.events.size(), 1U);
  EXPECT_EQ(last.events[0].prev_value, large_);
  EXPECT_TRUE(mvcc::EventMemory::Ticket(memory_).Acquire());
}

TEST_F(WatchMemoryTest, AStalledProxyReleasesItsEventsOnlyWhileMemoryIsShort) {
  struct Full final : FrameOut {
    void Send(const io::Frame&, std::span<const std::string_view>) override {}
    std::size_t unsent_bytes() const override { return SIZE_MAX; }
  } out;
  WatchConnection connection({}, first_, out, 0);
  const std::string create = EncodeWatchCreate({.range = all_, .credit = 1000});
  connection.OnFrame(0, {.type = io::FrameType::kWatchCreate, .stream = {1, 1}, .payload = create});
  connection.OnTurn(0, 1);
  store_.Put("k", large_);
  Settle();
  connection.OnTurn(10 * kSecond, 1);
  EXPECT_GT(memory_.used(), large_.size());
  const auto ballast = mvcc::Ballast(memory_, 150'000);
  connection.OnTurn(11 * kSecond, 1);
  EXPECT_EQ(memory_.used(), CostOf(*ballast));
  EXPECT_EQ(connection.streams(), 0U);
}

}  // namespace
}  // namespace coppice::replica
