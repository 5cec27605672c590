#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "proxy/testing/watch_test_sink.h"
#include "proxy/testing/watch_world.h"

namespace coppice::proxy {
namespace {

// A watch is open at the first of two backends, which has yet to apply revisions 2 to 4.
class WatchMoveTest : public testing::Test {
 protected:
  WatchMoveTest() {
    world_.Prepare(sink_, {.range = {.begin = "a", .end = "b"}});
    world_.Settle();
    EXPECT_TRUE(world_.mux.TryOpen(*sink_.watcher));
    for (const char* value : {"2", "3", "4"}) world_.model.Commit({{"a", value}});
    world_.rounds[2] = 1;
  }
  void ReportStale() {
    world_.Apply(*world_.backends[1], 4);
    world_.mux.OnStale(world_.now, 1);
    world_.mux.Poll(world_.now);
  }
  void Exchange(ConnectionId id) {
    for (int i = 0; i < 10; ++i) {
      world_.ServerTurn(*world_.links.at(id));
      world_.ProxyTurn(id);
    }
  }
  void ExpectAllEventsOnce() {
    world_.Settle();
    EXPECT_FALSE(sink_.canceled);
    EXPECT_THAT(sink_.Values(), testing::ElementsAre("2", "3", "4"));
  }

  TestSink sink_;
  World world_{2, {}};
};

TEST_F(WatchMoveTest, StaysAtAStaleBackendIfTheFresherOneHasCompacted) {
  world_.compact = 4;
  ReportStale();
  Exchange(2);
  ExpectAllEventsOnce();
  EXPECT_FALSE(world_.mux.HasUpstreams(2));
}

TEST_F(WatchMoveTest, IsCanceledIfTheStaleBackendDoesNotRecover) {
  world_.compact = 4;
  ReportStale();
  Exchange(2);
  world_.now += WatchMuxOptions().stale_wait_max;
  ReportStale();
  Exchange(2);
  EXPECT_EQ(sink_.compact_revision, 4);
}

TEST_F(WatchMoveTest, EventsThatArriveDuringAMoveAreNotRepeated) {
  ReportStale();
  world_.Apply(*world_.backends[0], 3);
  Exchange(1);
  EXPECT_EQ(sink_.events.size(), 2U);
  Exchange(2);
  EXPECT_FALSE(world_.mux.HasUpstreams(1));
  ExpectAllEventsOnce();
}

TEST_F(WatchMoveTest, SurvivesTheLossOfTheOldConnection) {
  ReportStale();
  world_.Cut(1);
  ExpectAllEventsOnce();
  EXPECT_EQ(world_.backends[1]->hub.watchers(), 1U);
}

TEST_F(WatchMoveTest, SurvivesTheLossOfTheNewConnection) {
  ReportStale();
  world_.Cut(2);
  ExpectAllEventsOnce();
}

}  // namespace
}  // namespace coppice::proxy
