#include "common/replica/watch/watch_history.h"

#include <gtest/gtest.h>

#include <array>
#include <functional>
#include <iterator>
#include <memory>
#include <numeric>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "common/mvcc/testing/harness.h"
#include "common/mvcc/testing/watch_model.h"

namespace coppice::replica {
namespace {

using mvcc::testing::Harness;
using mvcc::testing::MemoryPlace;

struct Sink final : mvcc::WatchSink {
  void OnReady(mvcc::Watcher&) override {}
  void OnOpened(mvcc::Watcher&, Revision) override {}
  void OnEvents(mvcc::Watcher&, const mvcc::EncodedEventsPtr& encoded) override {
    for (mvcc::ModelEvent& event : mvcc::DecodeEvents(*encoded)) events.push_back(std::move(event));
  }
  void OnCanceled(mvcc::Watcher&, Revision compact, std::string_view) override {
    compact_revision = compact;
  }
  std::vector<mvcc::ModelEvent> events;
  Revision compact_revision = 0;
};

// A hub over a real store, whose ring holds little.
class WatchHistoryTest : public testing::Test {
 protected:
  explicit WatchHistoryTest(mvcc::StoreOptions options = {.ring_bytes = 2000})
      : store_(std::make_unique<MemoryPlace>(), options) {}
  void Answer() {
    while (const std::optional<NeedHistory> need = hub_.PollHistory()) {
      History history;
      if (ReadRing(store_.store(), *need, history)) {
        ++from_ring_;
      } else {
        history = ReadHistory(store_.store(), *need);
        ++from_disk_;
      }
      hub_.OnHistory(history);
    }
  }
  void Open(Sink& sink, Revision start) {
    mvcc::Watcher* const watcher = hub_.Prepare(
        {.range = mvcc::KeyRange::FromWire("k", ""), .prev_kv = true, .start = start}, sink);
    ASSERT_TRUE(hub_.TryOpen(*watcher));
  }
  void SyncView() { hub_.OnView(store_.View().revision, store_.View().compact_revision); }

  Harness store_;
  WatchHub hub_{
      {.rows_max = 7, .last_change = std::bind_front(&mvcc::Store::LastChange, &store_.store())},
      1,
      0};
  int from_ring_ = 0;
  int from_disk_ = 0;
};

TEST_F(WatchHistoryTest, AWatchSkipsACompactionOnlyIfItsKeyHasNotChanged) {
  const Revision changed = store_.Put("k", "old");
  for (int i = 0; i < 3; ++i) store_.Put("other", "v");
  const Revision compacted = store_.Put("other", "v");
  ASSERT_EQ(store_.Compact(compacted), mvcc::Error::kNone);
  store_.Put("k", "new");
  SyncView();
  Sink first;
  Sink at_change;
  Sink quiet;
  Open(first, 1);
  Open(at_change, changed);
  Open(quiet, changed + 1);
  Answer();
  EXPECT_EQ(first.compact_revision, compacted);
  EXPECT_EQ(at_change.compact_revision, compacted);
  EXPECT_TRUE(at_change.events.empty());
  ASSERT_EQ(quiet.events.size(), 1U);
  EXPECT_EQ(quiet.events[0].prev_value, "old");
}

TEST_F(WatchHistoryTest, AQuietWatchSurvivesACompactionDuringItsCatchUp) {
  for (int i = 0; i < 100; ++i) store_.Put("other", "v");
  SyncView();
  Sink sink;
  Open(sink, 2);
  ASSERT_EQ(store_.Compact(store_.Put("other", "v")), mvcc::Error::kNone);
  store_.CollectAll();
  store_.Put("k", "new");
  for (int turn = 0; turn < 3; ++turn) {
    SyncView();
    Answer();
  }
  EXPECT_EQ(sink.compact_revision, 0);
  EXPECT_EQ(sink.events.size(), 1U);
  EXPECT_EQ(hub_.behind(), 0U);
}

TEST_F(WatchHistoryTest, AWatchIsCanceledIfTheStoreHasNotReachedTheCompaction) {
  store_.Put("other", "v");
  hub_.OnView(2, 5);
  Sink sink;
  Open(sink, 3);
  EXPECT_EQ(sink.compact_revision, 5);
}

TEST_F(WatchHistoryTest, AnEventFromTheRingHasNoPrevKvAtTheCompactionRevision) {
  for (const char* value : {"2", "3", "4"}) store_.Put("k", value);
  ASSERT_EQ(store_.Compact(3), mvcc::Error::kNone);
  SyncView();
  Sink sink;
  Open(sink, 3);
  Answer();
  EXPECT_EQ(from_disk_, 0);
  ASSERT_EQ(sink.events.size(), 2U);
  EXPECT_EQ(sink.events[0].prev_value, "");
  EXPECT_EQ(sink.events[1].prev_value, "3");
}

TEST_F(WatchHistoryTest, CatchesUpFromDiskThenRing) {
  for (int i = 0; i < 100; ++i) store_.Put("k", std::to_string(i));
  SyncView();
  Sink sink;
  Open(sink, 2);
  Answer();
  ASSERT_EQ(sink.events.size(), 100U);
  for (std::size_t i = 0; i < 100; ++i) {
    EXPECT_EQ(sink.events[i].value, std::to_string(i));
    EXPECT_EQ(sink.events[i].prev_value, i == 0 ? "" : std::to_string(i - 1));
  }
  EXPECT_GT(from_disk_, 0);
  EXPECT_GT(from_ring_, 0);
  EXPECT_EQ(hub_.behind(), 0U);
}

TEST_F(WatchHistoryTest, StartAtTheCompactRevisionSeesTheDeleteThere) {
  store_.Put("k", "1");
  store_.Delete(mvcc::testing::Key("k"));  // revision 3
  for (int i = 0; i < 100; ++i) store_.Put("other", std::to_string(i));
  ASSERT_EQ(store_.Compact(3), mvcc::Error::kNone);
  store_.CollectAll();
  SyncView();
  Sink at;
  Open(at, 3);
  Answer();
  ASSERT_EQ(at.events.size(), 1U) << "etcd 18089, 19179";
  EXPECT_TRUE(at.events[0].is_delete);
  Sink below;
  Open(below, 2);
  EXPECT_EQ(below.compact_revision, 3);
}

TEST_F(WatchHistoryTest, CompactionWhileBehindCancels) {
  for (int i = 0; i < 100; ++i) store_.Put("k", std::to_string(i));
  SyncView();
  Sink sink;
  Open(sink, 2);
  ASSERT_EQ(store_.Compact(50), mvcc::Error::kNone);
  Answer();
  SyncView();
  Answer();
  EXPECT_EQ(sink.compact_revision, 50);
}

TEST_F(WatchHistoryTest, ARangeWithTooManyChangedKeysForALookupIsScanned) {
  constexpr std::size_t kKeys = 17'000;
  std::vector<mvcc::Command> puts;
  for (std::size_t i = 0; i < kKeys; ++i) {
    puts.push_back(mvcc::testing::MakePut(std::to_string(i), "v"));
  }
  store_.Apply(std::move(puts));
  store_.Delete(mvcc::testing::All());
  const Revision start = store_.View().revision;
  mvcc::RangeHistory found;
  ASSERT_EQ(
      store_.store().LookUpHistory({.range = mvcc::testing::All(), .from = start}, start, 7, found),
      mvcc::Error::kNone);
  EXPECT_TRUE(found.scan_instead);
  EXPECT_LT(found.keys, kKeys);
  SyncView();
  Sink sink;
  ASSERT_TRUE(hub_.TryOpen(*hub_.Prepare({.range = mvcc::testing::All(), .start = start}, sink)));
  Answer();
  EXPECT_EQ(sink.events.size(), kKeys);
  EXPECT_EQ(hub_.behind(), 0U);
}

class WatchLargeRingTest : public WatchHistoryTest {
 protected:
  WatchLargeRingTest() : WatchHistoryTest({.ring_bytes = 1U << 20}) {}
};

TEST_F(WatchLargeRingTest, ACompactionWhileBehindDoesNotCancelWhatTheRingHas) {
  for (int i = 0; i < 100; ++i) store_.Put("k", std::to_string(i));
  SyncView();
  Sink sink;
  Open(sink, 2);
  ASSERT_EQ(store_.Compact(50), mvcc::Error::kNone);
  store_.CollectAll();
  SyncView();
  Answer();
  EXPECT_EQ(sink.compact_revision, 0);
  EXPECT_EQ(sink.events.size(), 100U);
}

// A stream that is full after each `room` events.
struct SmallSink final : mvcc::WatchSink {
  void OnReady(mvcc::Watcher&) override {}
  void OnOpened(mvcc::Watcher&, Revision) override {}
  void OnEvents(mvcc::Watcher&, const mvcc::EncodedEventsPtr& encoded) override {
    revisions.push_back(encoded->revision);
    writable = revisions.size() % room != 0;
  }
  void OnCanceled(mvcc::Watcher&, Revision, std::string_view) override { FAIL(); }
  std::size_t room = 2;
  std::vector<Revision> revisions;
};

TEST_F(WatchLargeRingTest, AScanEncodesNothingForStreamsThatAreFull) {
  WatchHub hub({}, 1, 0);
  std::array<SmallSink, 2> sinks;
  const std::array<Revision, 2> starts{2, 202};
  for (std::size_t i = 0; i < sinks.size(); ++i) {
    ASSERT_TRUE(
        hub.TryOpen(*hub.Prepare({.range = mvcc::testing::All(), .start = starts[i]}, sinks[i])));
  }
  for (int i = 0; i < 400; ++i) store_.Put("k", "v");
  hub.OnView(401, 0);
  for (int turn = 0; turn < 1000 && hub.behind() > 0; ++turn) {
    for (SmallSink& sink : sinks) {
      sink.writable = true;
      hub.Drained(sink);
    }
    while (const std::optional<NeedHistory> need = hub.PollHistory()) {
      hub.OnHistory(ReadHistory(store_.store(), *need));
    }
  }
  for (std::size_t i = 0; i < sinks.size(); ++i) {
    std::vector<Revision> expected(static_cast<std::size_t>(402 - starts[i]));
    std::iota(expected.begin(), expected.end(), starts[i]);
    EXPECT_EQ(sinks[i].revisions, expected);
  }
  EXPECT_LE(hub.encoded(), 2 * 600U);
}

TEST_F(WatchHistoryTest, AStepFromTheDiskIsAboutWhatAStreamTakes) {
  for (int i = 0; i < 20; ++i) store_.Put("k", std::string(100U << 10, 'v'));
  NeedHistory need{.from = 2, .to = 21, .rows_max = 1000, .step_bytes = 4U << 20};
  EXPECT_EQ(ReadHistory(store_.store(), need).next, 5);
  NeedHistory shared = need;
  shared.rows_max = 4000;
  EXPECT_EQ(ReadHistory(store_.store(), shared).next, 12) << "for 16,000 watchers";
  need.lookups.assign(2, {.range = mvcc::testing::All(), .from = 2});
  const History found = ReadHistory(store_.store(), need);
  ASSERT_EQ(found.lookups.size(), 2U) << "each range has a stream of its own";
  EXPECT_EQ(found.lookups[1].next, 5);
}

TEST_F(WatchHistoryTest, AWatchOfFewLargeValuesDoesNotScanThoseOfOthers) {
  const std::string large(50'000, 'v');
  for (int i = 0; i < 400; ++i) store_.Put(i % 20 == 0 ? "a" : "other", large);
  for (int i = 0; i < 3000; ++i) store_.Put("a" + std::to_string(i), "v");
  WatchHub hub({}, store_.View().revision, 0);
  Sink sink;
  ASSERT_TRUE(
      hub.TryOpen(*hub.Prepare({.range = mvcc::testing::Between("a", "b"), .start = 2}, sink)));
  std::size_t scanned_bytes = 0;
  while (const std::optional<NeedHistory> need = hub.PollHistory()) {
    const History history = ReadHistory(store_.store(), *need);
    for (const mvcc::EventBatchPtr& batch : history.batches) scanned_bytes += batch->bytes;
    hub.OnHistory(history);
  }
  EXPECT_EQ(sink.events.size(), 3020U);
  EXPECT_LT(scanned_bytes, 20 * large.size());
}

// No value stays in memory: what a change replaced is read from the disk, for those that want it.
class WatchWithoutValuesTest : public WatchHistoryTest {
 protected:
  WatchWithoutValuesTest()
      : WatchHistoryTest({.ring_bytes = 100'000, .values = {.bytes = 0, .value_min = 1}}) {}
  void Put(int i) {
    std::vector<mvcc::Command> commands;
    commands.push_back(mvcc::testing::MakePut("k", std::to_string(i)));
    for (const mvcc::EventBatchPtr& batch : store_.Apply(std::move(commands)).events) {
      hub_.OnBatch(batch);
    }
  }
};

TEST_F(WatchWithoutValuesTest, LiveWatchersAreToldWhatWasReplaced) {
  Sink sink;
  Sink plain;
  Open(sink, 0);
  mvcc::Watcher* const watcher = hub_.Prepare({.range = mvcc::KeyRange::FromWire("k", "")}, plain);
  ASSERT_TRUE(hub_.TryOpen(*watcher));
  for (int i = 0; i < 20; ++i) {
    Put(i);
    ASSERT_EQ(plain.events.size(), i + 1U) << "nobody else waits for the disk";
    if (i % 3 == 2) Answer();
  }
  Answer();
  EXPECT_EQ(from_ring_, 0);
  EXPECT_EQ(hub_.behind(), 0U);
  ASSERT_EQ(sink.events.size(), 20U);
  for (int i = 0; i < 20; ++i) {
    const mvcc::ModelEvent& event = sink.events[static_cast<std::size_t>(i)];
    EXPECT_EQ(event.value, std::to_string(i));
    EXPECT_EQ(event.prev_value, i == 0 ? "" : std::to_string(i - 1));
  }
}

TEST_F(WatchWithoutValuesTest, WhatWasReplacedIsLeftOutOnceItIsCompacted) {
  Sink sink;
  Open(sink, 0);
  for (int i = 0; i < 5; ++i) Put(i);  // revisions 2 to 6
  ASSERT_EQ(store_.Compact(4), mvcc::Error::kNone);
  store_.CollectAll();
  SyncView();
  Answer();
  ASSERT_EQ(sink.events.size(), 5U) << "no watcher is canceled for it";
  EXPECT_EQ(sink.events[2].prev_value, "");
  EXPECT_EQ(sink.events[3].prev_value, "2");
  EXPECT_EQ(sink.events[4].prev_value, "3");
}

// A store that is behind goes on from a snapshot of another one.
class WatchSnapshotTest : public WatchHistoryTest {
 protected:
  void PutAhead(int count) {
    for (int i = 0; i < count; ++i) ahead_.Put("k", std::to_string(ahead_.View().revision + 1));
  }
  void Install() { ASSERT_TRUE(store_.Install(ahead_, store_.Prepare(ahead_).value()).ok()); }
  void Turns() {
    for (int turn = 0; turn < 3; ++turn) {
      SyncView();
      Answer();
    }
  }
  // The sink has every revision of [first, last], once and in order.
  static void ExpectAll(const Sink& sink, Revision first, Revision last) {
    EXPECT_EQ(sink.compact_revision, 0);
    ASSERT_EQ(std::ssize(sink.events), last - first + 1);
    for (const mvcc::ModelEvent& event : sink.events) {
      EXPECT_EQ(event.revision, first);
      EXPECT_EQ(event.value, std::to_string(first++));
    }
  }

  Harness ahead_{std::make_unique<MemoryPlace>()};
};

TEST_F(WatchSnapshotTest, WatchersGetWhatTheyLackOrAreCanceled) {
  PutAhead(100);
  store_.Follow(ahead_);
  Turns();
  Sink live;
  Sink future;
  Sink full;
  Open(live, 0);
  Open(future, 150);
  Open(full, 70);
  Turns();
  full.writable = false;
  Sink behind;
  Sink compacted;
  Open(behind, 60);
  Open(compacted, 2);
  // The read that is under way meanwhile finds the new state.
  const std::optional<NeedHistory> need = hub_.PollHistory();
  ASSERT_TRUE(need.has_value());
  PutAhead(100);
  ASSERT_EQ(ahead_.Compact(50), mvcc::Error::kNone);
  ahead_.CollectAll();
  Install();
  hub_.OnHistory(ReadHistory(store_.store(), *need));
  Turns();
  full.writable = true;
  hub_.Drained(full);
  Turns();
  ExpectAll(live, 102, 201);
  ExpectAll(future, 150, 201);
  ExpectAll(behind, 60, 201);
  ExpectAll(full, 70, 201);
  EXPECT_EQ(compacted.compact_revision, 50);
  EXPECT_TRUE(compacted.events.empty());

  PutAhead(1);
  store_.Follow(ahead_);
  from_ring_ = 0;
  Turns();
  EXPECT_GT(from_ring_, 0);
  ExpectAll(live, 102, 202);
  ExpectAll(full, 70, 202);
}

TEST_F(WatchSnapshotTest, WhoseNextRevisionIsCompactedIsCanceled) {
  PutAhead(10);
  store_.Follow(ahead_);
  Turns();
  Sink live;
  Sink future;
  Open(live, 0);
  Open(future, 60);
  PutAhead(100);
  ASSERT_EQ(ahead_.Compact(60), mvcc::Error::kNone);
  ahead_.CollectAll();
  Install();
  Turns();
  EXPECT_EQ(live.compact_revision, 60);
  EXPECT_TRUE(live.events.empty());
  ExpectAll(future, 60, 111);
}

}  // namespace
}  // namespace coppice::replica
