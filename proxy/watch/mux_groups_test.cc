// What crosses between the mux's loop and another one when many watchers share a range.
#include <gtest/gtest.h>

#include <deque>
#include <string>
#include <utility>
#include <vector>

#include "proxy/testing/watch_world.h"
#include "proxy/watch/mux_client.h"
#include "proxy/watch/mux_server.h"

namespace coppice::proxy {
namespace {

class MuxGroups : public testing::Test {
 protected:
  static constexpr std::int64_t kWindow = 2000;  // about 12 events

  struct Sink final : replica::TestSink {
    void OnProgress(mvcc::Watcher* /*watcher*/, Revision complete) override {
      EXPECT_LE(complete, last_revision) << "progress has overtaken events";
      progress = complete;
    }
    Revision progress = 0;
  };

  void Watch(int count) {
    for (int i = 0; i < count; ++i) {
      Sink& sink = sinks.emplace_back();
      sink.watcher = client.Prepare({.range = mvcc::KeyRange::FromWire("k", "")}, sink);
    }
    Exchange();
    for (Sink& sink : sinks) ASSERT_TRUE(client.TryOpen(*sink.watcher));
    Exchange();
  }
  void Put(int count) {
    for (int i = 0; i < count; ++i) {
      world.model.Commit({{"k", values.emplace_back(std::to_string(values.size()))}});
      world.Settle();
    }
  }
  // Returns the number of replies.
  std::size_t Exchange() {
    server.OnRequests(client.TakeRequests());
    world.Settle();
    std::vector<MuxReply> replies = server.Poll();
    const std::size_t count = replies.size();
    client.OnReplies(std::move(replies), world.mux.revision());
    client.Poll();
    return count;
  }
  void Unblock(Sink& sink) {
    sink.writable = true;
    client.Drained(sink);
    client.Poll();
  }
  void ExpectAllCatchUpAndShareEvents() {
    for (int i = 0; i < 50; ++i) Exchange();
    Put(1);
    Exchange();
    Put(3);
    EXPECT_EQ(Exchange(), 3U);
    for (const Sink& sink : sinks) EXPECT_EQ(sink.Values(), values);
  }

  World world{1, {}};
  MuxServer server{world.mux, kWindow};
  MuxClient client{kWindow};
  std::deque<Sink> sinks;
  std::vector<std::string> values;
};

TEST_F(MuxGroups, AnEventCrossesOnceForAllWatchersOfALoop) {
  Watch(100);
  ExpectAllCatchUpAndShareEvents();
}

TEST_F(MuxGroups, AFullSinkQueuesOneWindowAndDelaysNoOther) {
  Watch(3);
  sinks[0].writable = false;
  for (int i = 0; i < 100; ++i) {
    Put(1);
    Exchange();
    ASSERT_EQ(sinks[1].Values(), values);
  }
  Unblock(sinks[0]);
  EXPECT_LE(sinks[0].events.size(), kWindow / CostOf(*sinks[0].shared) + 1);
  ExpectAllCatchUpAndShareEvents();
}

TEST_F(MuxGroups, ALoopThatHangsIsSentABoundedNumberOfEvents) {
  Watch(3);
  Put(200);
  EXPECT_LT(Exchange(), 120U);
  ExpectAllCatchUpAndShareEvents();
}

TEST_F(MuxGroups, ProgressDoesNotCoverEventsThatAFullSinkHasMissed) {
  Watch(2);
  Sink& slow = sinks[0];
  slow.writable = false;
  Put(30);
  client.AskProgress(slow, 1);
  client.AskProgress(*slow.watcher);
  Exchange();
  Unblock(slow);
  ASSERT_LT(slow.events.size(), values.size());
  ExpectAllCatchUpAndShareEvents();
  client.AskProgress(slow, 1);
  Exchange();
  EXPECT_EQ(slow.progress, world.model.revision());
}

TEST_F(MuxGroups, AnUndeliverableRevisionReachesAnotherLoopAsSuch) {
  world.backends[0]->damaged = true;
  Put(300);
  Sink& sink = sinks.emplace_back();
  sink.watcher = client.Prepare({.range = mvcc::KeyRange::FromWire("k", ""), .start = 2}, sink);
  for (int i = 0; i < 3; ++i) Exchange();
  ASSERT_TRUE(client.TryOpen(*sink.watcher));
  for (int i = 0; i < 3; ++i) Exchange();
  EXPECT_EQ(sink.compact_revision, 0);
  EXPECT_EQ(sink.undeliverable, world.model.revision());
}

TEST_F(MuxGroups, WatchersMayCloseWhileTheirEventsAreOnTheWay) {
  Watch(2);
  Put(1);
  client.OnReplies(server.Poll(), world.mux.revision());
  Put(1);
  for (Sink& sink : sinks) client.Close(*sink.watcher);
  Exchange();
  EXPECT_TRUE(sinks[0].events.empty());
  EXPECT_EQ(world.mux.subscriptions(), 0U);
}

}  // namespace
}  // namespace coppice::proxy
