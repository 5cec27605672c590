#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <deque>
#include <string>

#include "proxy/testing/watch_test_sink.h"
#include "proxy/testing/watch_world.h"

namespace coppice::proxy {
namespace {

using testing::ElementsAre;

// Revision 3 changes the key "k", and 2 and 4 to 9 change another.
class CompactedStartTest : public testing::Test {
 protected:
  CompactedStartTest() {
    for (int revision = 2; revision <= 9; ++revision) Put(revision == 3 ? "k" : "other", "old");
  }
  void Put(const std::string& key, const std::string& value) {
    world_.model.Commit({{key, value}});
  }
  void Compact() {
    world_.compact = world_.model.revision();
    world_.Settle();
  }
  TestSink& Prepare(Revision start, const std::string& key = "k") {
    TestSink& sink = sinks_.emplace_back();
    world_.Prepare(sink, {.range = mvcc::KeyRange::FromWire(key, ""), .start = start});
    return sink;
  }
  void OpenAll() {
    world_.Settle();
    for (TestSink& sink : sinks_) {
      if (sink.opened_at != 0) continue;
      ASSERT_TRUE(world_.mux.TryOpen(*sink.watcher));
    }
    world_.Settle();
  }

  std::deque<TestSink> sinks_;
  World world_{1, {.cohort_revisions = 1, .near_revisions = 0}};
};

TEST_F(CompactedStartTest, AllWatchersOfARangeShareOneProofAndOneSubscription) {
  Compact();
  for (Revision start = 4; start < 9; ++start) Prepare(start);
  OpenAll();
  Prepare(5);
  OpenAll();
  Put("k", "new");
  world_.Settle();
  for (const TestSink& sink : sinks_) EXPECT_THAT(sink.Values(), ElementsAre("new"));
  EXPECT_EQ(world_.proofs, 1);
  EXPECT_EQ(world_.mux.upstreams(), 1U);
}

TEST_F(CompactedStartTest, AWatcherThatMissedAChangeTakesNoOtherWithIt) {
  Compact();
  const TestSink& stale = Prepare(3);
  const TestSink& quiet = Prepare(4);
  OpenAll();
  EXPECT_EQ(stale.compact_revision, 9);
  EXPECT_FALSE(quiet.canceled);
  EXPECT_EQ(world_.mux.Complete(*quiet.watcher), 9);
}

TEST_F(CompactedStartTest, OneAnswerCancelsStaleWatchersWhoseStartsAreFarApart) {
  for (int i = 0; i < 3; ++i) Put("k", "old");
  Compact();
  for (Revision start = 2; start < 12; start += 3) Prepare(start);
  OpenAll();
  for (const TestSink& sink : sinks_) EXPECT_EQ(sink.compact_revision, 12);
  EXPECT_EQ(world_.proofs, 1);
}

TEST_F(CompactedStartTest, TheRingServesNoCompactedChange) {
  Prepare(0);
  Prepare(1, "unused");
  OpenAll();
  for (const char* key : {"k", "other", "other"}) Put(key, "new");
  Compact();
  const TestSink& stale = Prepare(10);
  const TestSink& first = Prepare(1, "unused");
  const TestSink& quiet = Prepare(11);
  OpenAll();
  EXPECT_EQ(stale.compact_revision, 12);
  EXPECT_EQ(first.compact_revision, 12);
  EXPECT_FALSE(quiet.canceled);
  EXPECT_EQ(world_.proofs, 0);
}

TEST_F(CompactedStartTest, NorDoesABackendThatHasNotCompactedYet) {
  world_.mux.Learn(11, 11);
  const TestSink& from_history = Prepare(3);
  const TestSink& live = Prepare(10);
  OpenAll();
  EXPECT_EQ(from_history.compact_revision, 11);
  EXPECT_TRUE(from_history.events.empty());
  Put("k", "compacted");
  world_.Settle();
  EXPECT_EQ(live.compact_revision, 11);
  EXPECT_TRUE(live.events.empty());
}

TEST_F(CompactedStartTest, AQuietSubscriptionResumesAcrossACompaction) {
  const TestSink& sink = Prepare(0);
  OpenAll();
  world_.Cut(1);
  Put("other", "new");
  Put("other", "new");
  Compact();
  Put("k", "new");
  world_.Connect(0);
  world_.mux.OnBackendUp(world_.now);
  world_.Settle();
  EXPECT_THAT(sink.Values(), ElementsAre("new"));
}

}  // namespace
}  // namespace coppice::proxy
