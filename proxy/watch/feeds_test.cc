// Watched ranges that lie in others, through the mux.

#include "proxy/watch/feeds.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <deque>
#include <memory>
#include <string>
#include <vector>

#include "common/mvcc/record.h"
#include "common/mvcc/testing/event_ballast.h"
#include "common/replica/watch/watch_events.h"
#include "proxy/testing/watch_test_sink.h"
#include "proxy/testing/watch_world.h"

namespace coppice::proxy {
namespace {

using mvcc::KeyRange;
using testing::ElementsAre;
using testing::IsEmpty;

class FeedsTest : public testing::Test {
 protected:
  void Open(TestSink& sink, const std::string& key, const std::string& end, Revision start = 0) {
    world_.Open(sink, {.range = KeyRange::FromWire(key, end), .start = start});
  }
  void Put(const std::string& key, const std::string& value) {
    world_.model.Commit({{key, value}});
  }

  World world_{2, {.rebalance_after = 10 * kSecond}};
};

TEST_F(FeedsTest, OneUpstreamFeedsAllThatLieInItsRange) {
  TestSink wide;
  TestSink key;
  TestSink some;
  Open(wide, "a", "z");
  Open(key, "b", "");
  Open(some, "b", "e");
  EXPECT_EQ(world_.mux.upstreams(), 1U);
  EXPECT_EQ(world_.backends[0]->hub.watchers() + world_.backends[1]->hub.watchers(), 1U);
  world_.model.Commit({{"b", "1"}, {"y", "2"}, {"c", "3"}, {"d", "4"}});
  world_.Settle();
  EXPECT_THAT(wide.Values(), ElementsAre("1", "2", "3", "4"));
  EXPECT_THAT(key.Values(), ElementsAre("1"));
  EXPECT_THAT(some.Values(), ElementsAre("1", "3", "4"));
  EXPECT_EQ(world_.mux.Complete(*key.watcher), 2);
  Put("b", "5");
  world_.Settle();
  EXPECT_EQ(key.shared, wide.shared) << "what is whole is not copied";
  Put("zz", "6");
  world_.Settle();
  EXPECT_EQ(world_.mux.Complete(*key.watcher), 4);
  EXPECT_EQ(world_.mux.CompleteAll(key), 4);
}

TEST_F(FeedsTest, OnlyTheSamePrevKvIsShared) {
  TestSink wide;
  TestSink key;
  Open(wide, "a", "z");
  world_.Open(key, {.range = KeyRange::FromWire("b", ""), .prev_kv = true});
  EXPECT_EQ(world_.mux.upstreams(), 2U);
}

TEST_F(FeedsTest, APastStartGetsTheHistoryOfItsOwnRange) {
  for (const char* value : {"1", "2", "3"}) Put("b", value);
  Put("c", "4");
  TestSink wide;
  TestSink key;
  Open(wide, "a", "z");
  Open(key, "b", "", 3);
  EXPECT_THAT(key.Values(), ElementsAre("2", "3"));
  EXPECT_THAT(wide.Values(), IsEmpty());
  EXPECT_EQ(world_.mux.upstreams(), 1U) << "the catch-up is over";
  Put("b", "5");
  world_.Settle();
  EXPECT_THAT(key.Values(), ElementsAre("2", "3", "5"));
}

TEST_F(FeedsTest, GoesOnByItselfWhenTheWiderOneEnds) {
  TestSink wide;
  TestSink key;
  TestSink some;
  Open(wide, "a", "z");
  Open(some, "b", "e");
  Open(key, "b", "");
  Put("b", "1");
  world_.Settle();
  world_.mux.Close(*wide.watcher);
  for (const char* value : {"2", "3", "4"}) {
    Put("b", value);
    for (const auto& backend : world_.backends) world_.Apply(*backend, world_.model.revision());
    world_.mux.Poll(world_.now);
  }
  world_.Settle();
  EXPECT_THAT(key.Values(), ElementsAre("1", "2", "3", "4"));
  EXPECT_EQ(some.events, key.events);
  EXPECT_EQ(world_.mux.upstreams(), 1U) << "one of the two feeds the other";
}

TEST_F(FeedsTest, ThoseThatWereThereJoinAWiderOneALittleLater) {
  TestSink key;
  TestSink some;
  TestSink wide;
  Open(some, "b", "e");
  Open(key, "b", "");
  Open(wide, "a", "z");
  EXPECT_EQ(world_.mux.upstreams(), 2U);
  Put("b", "1");
  world_.now += 10 * kSecond;
  world_.Settle();
  EXPECT_EQ(world_.mux.upstreams(), 1U);
  EXPECT_EQ(world_.mux.feeds().fed(), 2U);
  Put("b", "2");
  world_.Settle();
  for (const TestSink* sink : {&key, &some, &wide}) {
    EXPECT_THAT(sink->Values(), ElementsAre("1", "2"));
  }
}

TEST_F(FeedsTest, SurvivesThatTheWiderOneMoves) {
  TestSink wide;
  TestSink key;
  Open(wide, "a", "z");
  Open(key, "b", "");
  Put("b", "1");
  world_.Settle();
  world_.Cut(1);
  EXPECT_EQ(world_.mux.CompleteAll(key), 2);
  Put("b", "2");
  world_.Settle();
  world_.Cut(2);
  Put("b", "3");
  world_.Settle();
  world_.Connect(0);
  world_.mux.OnBackendUp(world_.now);
  world_.Settle();
  EXPECT_THAT(key.Values(), ElementsAre("1", "2", "3"));
  EXPECT_EQ(world_.mux.upstreams(), 1U);
}

TEST_F(FeedsTest, ACompactedGapCancelsTheInnerOnesToo) {
  TestSink wide;
  TestSink key;
  TestSink later;
  Open(wide, "a", "z");
  Open(key, "b", "");
  Open(later, "c", "", 5);
  world_.Cut(1);
  world_.Cut(2);
  for (const char* value : {"1", "2", "3"}) Put("b", value);  // up to revision 4
  world_.compact = 4;
  world_.Settle();
  world_.Connect(0);
  world_.mux.OnBackendUp(world_.now);
  world_.Settle();
  EXPECT_TRUE(wide.canceled);
  EXPECT_TRUE(key.canceled);
  EXPECT_EQ(key.compact_revision, 4);
  EXPECT_FALSE(later.canceled);
  Put("c", "4");
  world_.Settle();
  EXPECT_THAT(later.Values(), ElementsAre("4"));
}

TEST(Feeds, WhoJoinsIsGivenWhatTheWiderOneHadBeforeIfThatIsAFewEvents) {
  MuxShared shared(WatchMuxOptions{});
  Subscription wider(KeyRange::FromWire("a", "z"), false, shared);
  Subscription inner(KeyRange::FromWire("b", ""), false, shared);
  TestSink sink;
  MuxWatcher* const watcher = inner.Add({}, sink);
  sink.watcher = watcher;
  wider.OnCreated(1);
  EXPECT_TRUE(inner.AdvanceTo(wider));
  ASSERT_TRUE(inner.TryOpen(*watcher));
  WatchModel model;
  const auto commit = [&](int count) {
    for (int i = 0; i < count; ++i) {
      const mvcc::EventBatchPtr batch = model.Commit({{"b", "1"}, {"c", "2"}});
      auto events = std::make_shared<mvcc::EncodedEvents>();
      events->revision = batch->revision;
      for (const mvcc::Event& event : batch->events) {
        replica::AppendEvent(*events, false, event.record->encoded(), "");
      }
      wider.OnEvents(events);
    }
  };
  commit(2);
  EXPECT_TRUE(inner.AdvanceTo(wider));
  EXPECT_THAT(sink.Values(), ElementsAre("1", "1"));
  EXPECT_EQ(inner.complete(), 3);
  commit(100);
  EXPECT_FALSE(inner.AdvanceTo(wider)) << "too many";
  EXPECT_EQ(inner.complete(), 3);
  wider.TrimRing(0);
  commit(1);
  EXPECT_FALSE(inner.AdvanceTo(wider)) << "forgotten";
  EXPECT_EQ(sink.events.size(), 2U);
  shared.watchers.Close(*watcher);
}

TEST(Feeds, ARevisionIsHandedOnSomeAtATimeAndNobodyIsToldOfItBefore) {
  World world{1, {.inner_work_max = 1}};
  constexpr int kKeys = 5;
  TestSink wide;
  std::deque<TestSink> keys(kKeys);
  world.Open(wide, {.range = KeyRange::FromWire("0", "9")});
  std::vector<WatchModel::Write> writes;
  for (int i = 0; i < kKeys; ++i) {
    const std::string key = std::to_string(i);
    world.Open(keys[static_cast<std::size_t>(i)], {.range = KeyRange::FromWire(key, "")});
    writes.push_back({key, "v"});
  }
  ASSERT_EQ(world.mux.upstreams(), 1U);
  world.model.Commit(writes);
  world.Apply(*world.backends[0], 2);
  world.now += kSecond;
  world.ServerTurn(*world.links.at(1));
  while (!world.links.at(1)->to_proxy.empty()) world.ProxyFrame(1);
  EXPECT_EQ(world.mux.Complete(*wide.watcher), 2);

  std::size_t given = 0;
  int polls = 0;
  for (; given < kKeys && polls < 100; ++polls) {
    EXPECT_EQ(world.mux.NextDeadline(), world.now) << "at once";
    world.mux.Poll(world.now);
    given = 0;
    for (const TestSink& key : keys) {
      given += key.events.size();
      EXPECT_EQ(world.mux.Complete(*key.watcher), key.events.empty() ? 1 : 2);
      EXPECT_TRUE(!key.events.empty() || world.mux.CompleteAll(key) == 1);
    }
  }
  EXPECT_EQ(given, kKeys);
  EXPECT_GT(polls, kKeys);
}

// A feed that has used up its credit, and has yet to distribute what came.
class FeedBacklogTest : public testing::Test {
 protected:
  static constexpr std::size_t kPuts = 30;

  FeedBacklogTest() {
    world_.link_options = {};
    Link& link = *world_.links.at(world_.Connect(0));
    world_.Cut(1);
    world_.Open(wide_, {.range = KeyRange::FromWire("a", "z")});
    world_.Open(key_, {.range = KeyRange::FromWire("b", "")});
    for (std::size_t i = 0; i < kPuts; ++i) world_.model.Commit({{"b", std::string(50, 'v')}});
    world_.Apply(link.backend, world_.model.revision());
    while (!link.to_proxy.empty()) world_.ProxyFrame(2);
    EXPECT_LT(wide_.events.size(), kPuts);
    EXPECT_THAT(key_.events, IsEmpty());
  }

  Budget budget_{1'000'000};
  const mvcc::EventMemory memory_{{.held = 100'000}, budget_};
  TestSink wide_;
  TestSink key_;
  World world_{1, {.credit = 1000, .inner_work_max = 1, .memory = memory_}};
};

TEST_F(FeedBacklogTest, CreditIsGrantedAfterTheLastInnerSubscriptionHasLeft) {
  world_.mux.Close(*key_.watcher);
  for (int i = 0; i < 3; ++i) world_.Settle();
  EXPECT_EQ(wide_.events.size(), kPuts);
}

TEST_F(FeedBacklogTest, AllResumeAfterMemoryWasExhausted) {
  auto ballast = mvcc::Ballast(memory_, 1'000'000);
  world_.Settle();
  EXPECT_THAT(key_.events, IsEmpty());
  ballast = nullptr;
  for (int i = 0; i < 3; ++i) world_.Settle();
  EXPECT_EQ(wide_.events.size(), kPuts);
  EXPECT_EQ(key_.events, wide_.events);
  EXPECT_EQ(world_.mux.upstreams(), 1U);
}

TEST(Feeds, SomeLeaveAnEndedSubscriptionInEachPoll) {
  World world{1, {.subscriptions_max = 2}};
  TestSink wide;
  std::deque<TestSink> keys(5);
  world.Open(wide, {.range = KeyRange::FromWire("0", "9")});
  for (std::size_t i = 0; i < keys.size(); ++i) {
    world.Open(keys[i], {.range = KeyRange::FromWire(std::to_string(i), "")});
  }
  world.mux.Close(*wide.watcher);
  for (const std::size_t upstreams : {0U, 2U, 4U, 5U}) {
    EXPECT_EQ(world.mux.NextDeadline(), world.now) << "at once";
    world.mux.Poll(world.now);
    EXPECT_EQ(world.mux.upstreams(), upstreams);
  }
}

TEST(Feeds, SoManyMayFeedOthers) {
  World world{1, {.feeding_max = 1}};
  std::deque<TestSink> sinks(4);
  const char* const ranges[][2] = {{"a", "c"}, {"b", ""}, {"d", "f"}, {"e", ""}};
  for (std::size_t i = 0; i < sinks.size(); ++i) {
    world.Open(sinks[i], {.range = KeyRange::FromWire(ranges[i][0], ranges[i][1])});
  }
  EXPECT_EQ(world.mux.upstreams(), 3U);
  world.mux.Close(*sinks[1].watcher);
  world.Settle();
  TestSink again;
  world.Open(again, {.range = KeyRange::FromWire("e", std::string("e\0\0", 3))});
  EXPECT_EQ(world.mux.feeds().fed(), 1U) << "there is room for another one that feeds";
}

}  // namespace
}  // namespace coppice::proxy
