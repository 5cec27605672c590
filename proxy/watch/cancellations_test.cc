#include "proxy/watch/cancellations.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <deque>
#include <memory>
#include <string>

#include "proxy/testing/watch_test_sink.h"
#include "proxy/testing/watch_world.h"

namespace coppice::proxy {
namespace {

using testing::ElementsAre;

class BackendCancelsTest : public testing::Test {
 protected:
  HubBackend& AddBackend() {
    world_.backends.push_back(std::make_unique<HubBackend>(
        replica::WatchHubOptions{.memory = {{.revision = 1000}, budget_}}));
    world_.Connect(world_.backends.size() - 1);
    return *world_.backends.back();
  }
  TestSink& Watch(const std::string& key, const std::string& end, Revision start = 0) {
    TestSink& sink = sinks_.emplace_back();
    world_.Open(sink,
                {.range = mvcc::KeyRange::FromWire(key, end), .start = start, .min_revision = 1});
    return sink;
  }
  void Put(const std::string& value) { world_.model.Commit({{"k", value}}); }
  void PutOversized() {
    const std::string large(800, 'v');
    world_.model.Commit({{"b", large}, {"c", large}, {"d", large}});
  }

  Budget budget_{SIZE_MAX};
  std::deque<TestSink> sinks_;
  World world_{0, {.near_revisions = 0}};
};

TEST_F(BackendCancelsTest, AnOversizedRevisionEndsOnlyTheWatchesThatNeedIt) {
  AddBackend();
  const TestSink& wide = Watch("a", "z");
  const TestSink& later = Watch("a", "z", 3);
  const TestSink& untouched = Watch("k", "");
  const TestSink& touched = Watch("d", "");
  ASSERT_EQ(world_.mux.upstreams(), 1U);
  PutOversized();
  Put("3");
  world_.Settle();
  EXPECT_EQ(wide.reason, replica::kWatchTooLarge);
  EXPECT_EQ(wide.compact_revision, 0);
  EXPECT_EQ(wide.undeliverable, 2);
  EXPECT_THAT(later.Values(), ElementsAre("3"));
  EXPECT_THAT(untouched.Values(), ElementsAre("3"));
  EXPECT_EQ(touched.events.size(), 1U);
}

TEST_F(BackendCancelsTest, AProxyStopsReceivingARevisionBeyondItsOwnLimit) {
  TestSink sink;
  World world(1, {.memory = {{.revision = 1000}, budget_}});
  world.Open(sink, {.range = mvcc::KeyRange::FromWire("a", "z")});
  const std::string large(800, 'v');
  world.model.Commit({{"b", large}, {"c", large}, {"d", large}});
  world.Settle();
  EXPECT_EQ(sink.reason, replica::kWatchTooLarge);
  EXPECT_EQ(sink.undeliverable, 2);
  EXPECT_EQ(world.backends[0]->hub.watchers(), 0U);
}

TEST_F(BackendCancelsTest, LargeRevisionsFromSeveralBackendsTakeTurns) {
  World world(4, {.memory = {{.revision = 2000}, budget_}});
  world.scatter = 1;
  std::vector<WatchModel::Write> writes;
  for (const std::string key : {"a", "b", "c", "d", "e", "f"}) {
    TestSink& sink = sinks_.emplace_back();
    world.Open(sink, {.range = mvcc::KeyRange::FromWire(key, key + "9")});
    for (const char* last : {"1", "2", "3"}) writes.push_back({key + last, std::string(800, 'v')});
  }
  world.model.Commit(writes);
  for (const auto& backend : world.backends) world.Apply(*backend, 2);
  for (int part = 0; part < 2; ++part) {
    for (const auto& [id, link] : world.links) world.ProxyTurn(id);
  }
  EXPECT_LT(world.mux.upstreams(), sinks_.size());
  world.Settle();
  for (const TestSink& sink : sinks_) EXPECT_EQ(sink.events.size(), 3U);
}

TEST_F(BackendCancelsTest, AnOversizedRevisionInHistoryLeavesLiveWatchesAlone) {
  AddBackend();
  Put("2");
  PutOversized();
  const TestSink& live = Watch("a", "z");
  const TestSink& past = Watch("a", "z", 2);
  Put("4");
  world_.Settle();
  EXPECT_THAT(past.Values(), ElementsAre("2"));
  EXPECT_EQ(past.reason, replica::kWatchTooLarge);
  EXPECT_EQ(past.undeliverable, 3);
  EXPECT_THAT(live.Values(), ElementsAre("4"));
}

TEST_F(BackendCancelsTest, DamagedHistoryIsReadElsewhereOrEndsTheWatch) {
  AddBackend().damaged = true;
  Put("2");
  const TestSink& sink = Watch("k", "", 2);
  EXPECT_EQ(sink.reason, replica::kWatchDamaged);
  EXPECT_EQ(sink.undeliverable, 2);
  AddBackend();
  EXPECT_THAT(Watch("k", "", 2).Values(), ElementsAre("2"));
}

TEST_F(BackendCancelsTest, AWatchThatNoBackendAcceptsIsCanceled) {
  world_.link_options.streams_max = 1;
  AddBackend();
  Watch("a", "");
  const TestSink& refused = Watch("k", "");
  EXPECT_EQ(refused.reason, "etcdserver: too many requests");
  EXPECT_EQ(refused.undeliverable, 0) << "its client is to resume it";
  AddBackend();
  EXPECT_FALSE(Watch("k", "").canceled);
}

TEST(Cancellations, AStreamThatMakesProgressIsAlwaysRetried) {
  Cancellations cancellations;
  for (Revision next = 2; next < 100; ++next) {
    EXPECT_FALSE(cancellations.Add({0, replica::kWatchTooSlow}, next));
  }
}

TEST(Cancellations, AnOversizedRevisionThatWasDeliveredAlreadyIsNoGap) {
  EXPECT_FALSE(Cancellations().Add({0, replica::kWatchTooLarge, 9}, 10));
}

TEST(Cancellations, TheGapEndsAtTheOversizedRevisionIfTheBackendNamesIt) {
  const std::string old_bytes = std::string(8, '\0').append(replica::kWatchTooLarge);
  const std::string new_bytes = old_bytes + std::string("\0\x09\0\0\0\0\0\0\0", 9);
  EXPECT_EQ(replica::EncodeWatchCanceled({0, replica::kWatchTooLarge, 9}), new_bytes);
  replica::WatchCanceledFrame frame;
  ASSERT_TRUE(replica::DecodeWatchCanceled(new_bytes, frame));
  EXPECT_EQ(Cancellations().Add(frame, 5).value().last, 9);
  ASSERT_TRUE(replica::DecodeWatchCanceled(old_bytes, frame));
  EXPECT_EQ(Cancellations().Add(frame, 5).value().last, 5);
}

}  // namespace
}  // namespace coppice::proxy
