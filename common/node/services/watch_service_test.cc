#include "common/node/services/watch_service.h"

#include <gtest/gtest.h>

#include "common/mvcc/memory_engine.h"
#include "common/node/event_feed.h"
#include "common/node/testing/test_ports.h"
#include "common/replica/watch/watch_wire.h"

namespace coppice::node {
namespace {

// The watches of a loop whose core is elsewhere: a view can be seen before the loop is told of it.
class WatchServiceTest : public testing::Test {
 protected:
  WatchServiceTest()
      : store(*mvcc::Store::Open(std::make_unique<mvcc::MemoryEngine>(), {})),
        state(loop, {}, *store, core, forwarder),
        watches(loop, WithFeed(), *store, core, state) {
    SetHasState(true);
    Watch(connection, 1);
    Turn();
    EXPECT_TRUE(core.wanted);
    EXPECT_EQ(watches.hub().watchers(), 1U);
  }
  ~WatchServiceTest() override { watches.OnWatchClosed(connection); }

  void SetHasState(bool has_state) {
    const auto facts = std::make_shared<Facts>();
    facts->condition.data = has_state ? Condition::Data::kPresent : Condition::Data::kRulesInDoubt;
    state.FactsChanged(facts);
    watches.SetFacts(facts);
  }
  void Watch(NotingConnection& by, std::uint32_t stream) {
    replica::WatchCreateFrame create;
    create.range = mvcc::KeyRange::FromWire("key", "");
    create.credit = 1U << 20;
    const std::string payload = replica::EncodeWatchCreate(create);
    io::Frame frame;
    frame.type = io::FrameType::kWatchCreate;
    frame.stream = {stream, 1};
    frame.payload = payload;
    watches.OnWatchFrame(by, frame);
  }
  // A turn in which the watches look at the view, whatever they were told.
  void Turn() {
    loop.Post([this] {
      watches.OnWatchWritable(connection);
      loop.Stop();
    });
    loop.Run();
    store->Quiesce(0, true);
  }
  // Applies a put: from here on the view has it. Returns what the loop is to be told.
  std::vector<mvcc::EventBatchPtr> Put(const std::string& value, const std::string& key = "key") {
    mvcc::PutOp put;
    put.key = key;
    put.value = value;
    const std::vector<EntryPtr> entries{Entry::Make(Term(1), ++index, RecordKind::kCommand,
                                                    mvcc::EncodeCommand(mvcc::Command(put)))};
    mvcc::ApplyOutput out;
    EXPECT_TRUE(store->Apply({.entries = entries}, out).ok());
    return out.events;
  }

  WatchService::Options WithFeed() const {
    WatchService::Options options;
    options.feed = feed;
    return options;
  }
  // Returns whether a put wakes the loop.
  bool Push(const std::string& key) { return feed->Push(1, Put("v", key)).any(); }

  io::Loop loop{"test"};
  std::unique_ptr<mvcc::Store> store;
  std::shared_ptr<EventFeed> feed = std::make_shared<EventFeed>(1);
  NoCore core;
  NoForwarder forwarder;
  NotingConnection connection;
  StateAccess state;
  WatchService watches;
  Index index;
};

TEST_F(WatchServiceTest, AProxysSubscriptionWaitsWhileTheRulesAreInDoubt) {
  SetHasState(false);
  NotingConnection other(2);
  Watch(other, 1);
  Turn();
  EXPECT_TRUE(other.frames.empty());
  SetHasState(true);
  Turn();
  EXPECT_FALSE(other.frames.empty());
  watches.OnWatchClosed(other);
}

TEST_F(WatchServiceTest, EventsThatAreOnTheirWayAreWaitedForAndNotReadFromHistory) {
  const auto first = Put("a");
  const auto second = Put("b");
  Turn();
  EXPECT_EQ(connection.Count(io::FrameType::kWatchEvents), 0U);
  EXPECT_EQ(watches.hub().behind(), 0U);
  watches.OnEvents(first.back()->revision, first);
  Turn();
  EXPECT_EQ(connection.Count(io::FrameType::kWatchEvents), 1U);
  EXPECT_EQ(watches.hub().revision(), first.back()->revision);
  watches.OnEvents(second.back()->revision, second);
  Turn();
  EXPECT_EQ(connection.Count(io::FrameType::kWatchEvents), 2U);
}

TEST_F(WatchServiceTest, RevisionsThatCameWithoutEventsAreReadFromHistory) {
  const auto events = Put("a");
  watches.OnEvents(events.back()->revision, {});
  Turn();
  EXPECT_EQ(connection.Count(io::FrameType::kWatchEvents), 1U);
}

TEST_F(WatchServiceTest, OtherKeysWakeTheLoopOnlyOnceForAWatermark) {
  EXPECT_TRUE(Push("other"));
  EXPECT_FALSE(Push("other"));
  EXPECT_TRUE(Push("key"));
  Turn();
  EXPECT_EQ(connection.Count(io::FrameType::kWatchEvents), 1U);
  EXPECT_EQ(watches.hub().caught_up(), 0U);
}

TEST_F(WatchServiceTest, ANewWatchStartsAfterTheQueuedBatches) {
  Push("key");
  NotingConnection late(2);
  Watch(late, 1);
  Turn();
  EXPECT_EQ(connection.Count(io::FrameType::kWatchEvents), 1U);
  EXPECT_EQ(late.Count(io::FrameType::kWatchEvents), 0U);
  watches.OnWatchClosed(late);
}

struct IgnoringSink final : mvcc::WatchSink {
  void OnReady(mvcc::Watcher& /*watcher*/) override {}
  void OnOpened(mvcc::Watcher& /*watcher*/, Revision /*at*/) override {}
  void OnEvents(mvcc::Watcher& /*watcher*/, const mvcc::EncodedEventsPtr& /*events*/) override {}
  void OnCanceled(mvcc::Watcher& /*watcher*/, Revision /*compact*/,
                  std::string_view /*reason*/) override {}
};

TEST_F(WatchServiceTest, AnyKeyWakesTheLoopWhileACreationOrAProgressRequestWaits) {
  const auto is_woken = [this] {
    watches.Wake();
    Turn();
    return Push("other");
  };
  watches.OnWatchClosed(connection);
  Push("other");
  IgnoringSink sink;
  mvcc::WatchSource& source = watches.source();
  mvcc::Watcher& watcher = *source.Prepare(
      {.range = mvcc::KeyRange::FromWire("key", ""), .min_revision = source.revision() + 3}, sink);
  EXPECT_FALSE(is_woken());
  watches.OnEvents(0, {});
  EXPECT_FALSE(source.TryOpen(watcher));
  EXPECT_TRUE(is_woken());
  EXPECT_FALSE(is_woken());
  EXPECT_TRUE(source.TryOpen(watcher));
  watches.OnEvents(0, {});
  source.AskProgress(sink, source.revision() + 1);
  EXPECT_TRUE(is_woken());
  EXPECT_FALSE(is_woken());
  source.Close(watcher);
}

// Their subscriptions are freed some in each turn.
TEST_F(WatchServiceTest, ConnectionsThatEndTogetherAreNotTouchedAnyMore) {
  NotingConnection large(2);
  NotingConnection small(3);
  for (std::uint32_t stream = 1; stream <= 2500; ++stream) Watch(large, stream);
  Watch(small, 1);
  Turn();
  for (NotingConnection* const gone : {&large, &small}) {
    watches.OnWatchClosed(*gone);
    gone->closed = true;
  }
  const auto events = Put("a");
  watches.OnEvents(events.back()->revision, events);
  for (int i = 0; i < 3; ++i) Turn();
  EXPECT_EQ(watches.hub().watchers(), 1U);
  EXPECT_EQ(connection.Count(io::FrameType::kWatchEvents), 1U);
}

TEST_F(WatchServiceTest, CreditForAnAnswerThatIsCompleteMakesNoWatcherOfAConnection) {
  NotingConnection reader(2);
  io::Frame credit;
  credit.type = io::FrameType::kCredit;
  credit.stream = {1, 1};
  watches.OnWatchFrame(reader, credit);
  EXPECT_FALSE(watches.HasWatches(reader));
}

}  // namespace
}  // namespace coppice::node
