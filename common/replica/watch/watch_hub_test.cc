#include "common/replica/watch/watch_hub.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <deque>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "common/mvcc/testing/watch_model.h"
#include "common/replica/testing/test_sink.h"
#include "common/replica/watch/watch_events.h"

namespace coppice::replica {
namespace {

using mvcc::KeyRange;
using mvcc::ModelEvent;
using mvcc::WatchModel;
using mvcc::WatchSpec;
using testing::ElementsAre;
using testing::IsEmpty;

class WatchHubTest : public testing::Test {
 protected:
  mvcc::EventBatchPtr Put(const std::string& key, const std::string& value) {
    mvcc::EventBatchPtr batch = model_.Commit({{key, value}});
    hub_.OnBatch(batch);
    return batch;
  }
  void Delete(const std::string& key) { hub_.OnBatch(model_.Commit({{key, std::nullopt}})); }
  void Open(TestSink& sink, const WatchSpec& spec) {
    sink.watcher = hub_.Prepare(spec, sink);
    ASSERT_TRUE(hub_.TryOpen(*sink.watcher));
  }
  static WatchSpec Key(const std::string& key, Revision start = 0) {
    return {.range = KeyRange::FromWire(key, ""), .start = start};
  }
  static WatchSpec Range(const std::string& begin, const std::string& end, Revision start = 0) {
    return {.range = KeyRange::FromWire(begin, end), .start = start};
  }
  void AnswerHistory(std::size_t max = SIZE_MAX) {
    while (const std::optional<NeedHistory> need = hub_.PollHistory()) Answer(*need, max);
  }
  void Answer(const NeedHistory& need, std::size_t max = SIZE_MAX) {
    History history{.batches = model_.From(need.from, max)};
    history.next = history.batches.empty() ? need.to + 1 : history.batches.back()->revision + 1;
    hub_.OnHistory(history);
  }

  WatchModel model_;
  WatchHub hub_{{}, 1, 0};
};

TEST_F(WatchHubTest, LiveWatcherGetsItsKeyOnly) {
  TestSink sink;
  Open(sink, Key("a"));
  EXPECT_EQ(sink.opened_at, 1);
  Put("a", "1");
  Put("b", "2");
  Put("a", "3");
  EXPECT_THAT(sink.Values(), ElementsAre("1", "3"));
  EXPECT_EQ(hub_.Complete(*sink.watcher), 4);
}

// 10,000 ranges around one key, and a put of 1.5 MB into them.
TEST_F(WatchHubTest, ManyRangesAroundOneKeyCostOneEncoding) {
  std::deque<TestSink> sinks(1000);
  for (std::size_t i = 0; i < sinks.size(); ++i)
    Open(sinks[i], Range("a" + std::to_string(i), "z"));
  Put("b", std::string(1500, 'v'));
  EXPECT_EQ(hub_.encoded(), 1U);
  for (const TestSink& sink : sinks) ASSERT_EQ(sink.shared, sinks[0].shared);
}

TEST_F(WatchHubTest, WatchersForWhoseEventsThereIsNoRoomAreCanceled) {
  Budget budget(SIZE_MAX);
  WatchHub hub({.memory = {{.revision = 1000}, budget}}, 1, 0);
  TestSink all;
  all.watcher = hub.Prepare(Range("a", "z"), all);
  TestSink one;
  one.watcher = hub.Prepare(Key("b"), one);
  ASSERT_TRUE(hub.TryOpen(*all.watcher) && hub.TryOpen(*one.watcher));
  const std::string large(800, 'v');
  hub.OnBatch(model_.Commit({{"b", large}, {"c", large}, {"d", large}}));
  EXPECT_TRUE(all.canceled);
  EXPECT_EQ(all.reason, kWatchTooLarge);
  EXPECT_EQ(all.undeliverable, 2);
  EXPECT_FALSE(one.canceled);
  EXPECT_THAT(one.Values(), ElementsAre(large));
  hub.OnBatch(model_.Commit({{"b", "small"}}));
  EXPECT_THAT(one.Values(), ElementsAre(large, "small"));
}

TEST_F(WatchHubTest, HistoryThatCannotBeReadIsAskedForOnceASecond) {
  Put("a", "1");
  TestSink sink;
  Open(sink, Key("a", 2));
  int asked = 0;
  for (int turn = 0; turn < 100; ++turn) {
    if (hub_.PollHistory()) {
      ++asked;
      hub_.OnHistory({.error = mvcc::Error::kUnreadable});
    }
    hub_.OnView(2, 0);
  }
  EXPECT_EQ(asked, 1);
  hub_.Tick();
  hub_.OnView(2, 0);
  AnswerHistory();
  EXPECT_THAT(sink.Values(), ElementsAre("1"));
}

TEST_F(WatchHubTest, WhoNeedsWhatIsDamagedIsToldAndTheOthersGoOn) {
  Put("a", "1");
  TestSink before;
  WatchSpec spec = Key("a", 2);
  spec.prev_kv = true;
  Open(before, spec);
  TestSink sink;
  Open(sink, Key("a", 2));
  ASSERT_TRUE(hub_.PollHistory());
  hub_.OnHistory({.error = mvcc::Error::kDamaged});
  EXPECT_TRUE(before.canceled);
  EXPECT_EQ(before.reason, kWatchDamaged);
  EXPECT_EQ(before.undeliverable, 2);
  EXPECT_FALSE(sink.canceled);
  hub_.OnView(2, 0);
  AnswerHistory();
  EXPECT_THAT(sink.Values(), ElementsAre("1"));
}

TEST_F(WatchHubTest, SameRangeSharesOneEncoding) {
  TestSink one;
  TestSink two;
  Open(one, Range("a", "c"));
  Open(two, Range("a", "c"));
  Put("b", "1");
  EXPECT_EQ(one.shared, two.shared);
}

TEST_F(WatchHubTest, FiltersAndPrevKvAreEachWatchersOwn) {
  TestSink puts;
  TestSink deletes;
  WatchSpec spec = Key("a");
  spec.filters.no_delete = true;
  Open(puts, spec);
  spec.filters = {.no_put = true};
  spec.prev_kv = true;
  Open(deletes, spec);
  Put("a", "1");
  Delete("a");
  EXPECT_THAT(puts.events, ElementsAre(ModelEvent{2, false, "a", "1", 2, ""}));
  EXPECT_THAT(deletes.events, ElementsAre(ModelEvent{3, true, "a", "", 0, "1"}));
}

TEST_F(WatchHubTest, PastStartComesFromHistoryAndThenLive) {
  Put("a", "1");
  Put("a", "2");
  Put("a", "3");
  TestSink sink;
  Open(sink, Key("a", 3));
  EXPECT_THAT(sink.Values(), IsEmpty());
  EXPECT_EQ(hub_.Complete(*sink.watcher), 0);
  const std::optional<NeedHistory> need = hub_.PollHistory();
  ASSERT_TRUE(need.has_value());
  EXPECT_EQ(need->from, 3);
  EXPECT_EQ(need->to, 4);
  Put("a", "4");  // while the read is out
  Answer(*need, 2);
  AnswerHistory();
  Put("a", "5");
  EXPECT_THAT(sink.Values(), ElementsAre("2", "3", "4", "5"));
  EXPECT_EQ(hub_.behind(), 0U);
}

TEST_F(WatchHubTest, NothingBeforeAFutureStart) {
  TestSink sink;
  Open(sink, Key("a", 4));
  Put("a", "1");
  Put("a", "2");
  EXPECT_EQ(hub_.Complete(*sink.watcher), 0) << "no progress before its start (etcd 20221)";
  Put("a", "3");
  EXPECT_THAT(sink.Values(), ElementsAre("3"));
  EXPECT_EQ(hub_.Complete(*sink.watcher), 4);
}

TEST_F(WatchHubTest, StartBelowCompactionIsCanceledAndAtItIsNot) {
  Put("a", "1");
  Put("a", "2");
  hub_.OnView(3, 3);
  TestSink below;
  Open(below, Key("a", 2));
  EXPECT_TRUE(below.canceled);
  EXPECT_EQ(below.compact_revision, 3);
  TestSink at;
  Open(at, Key("a", 3));
  AnswerHistory();
  EXPECT_FALSE(at.canceled);
  EXPECT_THAT(at.Values(), ElementsAre("2"));
}

TEST_F(WatchHubTest, FullSinkFallsBehindAndDelaysNobody) {
  TestSink slow;
  TestSink fast;
  slow.room = 1;
  Open(slow, Key("a"));
  Open(fast, Key("a"));
  for (const char* value : {"1", "2", "3"}) Put("a", value);
  EXPECT_THAT(fast.Values(), ElementsAre("1", "2", "3"));
  EXPECT_THAT(slow.Values(), ElementsAre("1"));
  EXPECT_EQ(hub_.Complete(*slow.watcher), 0);
  EXPECT_FALSE(hub_.PollHistory().has_value()) << "nobody who waits can take anything";
  slow.writable = true;
  hub_.Drained(slow);
  AnswerHistory();
  EXPECT_THAT(slow.Values(), ElementsAre("1", "2", "3"));
}

// Counted in what the hub asks of its sinks.
TEST_F(WatchHubTest, SomeOfAFullSinksWatchersGoOnInEachStepAndAllInTheEnd) {
  constexpr std::size_t kWatchers = 2500;
  std::deque<TestSink> sinks;
  for (std::size_t i = 0; i < kWatchers; ++i) Open(sinks.emplace_back(), Key("a"));
  for (TestSink& sink : sinks) sink.writable = false;
  Put("a", "1");
  EXPECT_EQ(hub_.behind(), kWatchers);
  for (TestSink& sink : sinks) {
    EXPECT_EQ(hub_.CompleteAll(sink), 0);
    sink.writable = true;
    hub_.Drained(sink);
  }
  for (const std::size_t behind : {1500U, 500U, 0U}) {
    const std::optional<NeedHistory> need = hub_.PollHistory();
    ASSERT_TRUE(need.has_value());
    Answer(*need);
    EXPECT_EQ(hub_.behind(), behind);
  }
  for (const TestSink& sink : sinks) {
    EXPECT_THAT(sink.Values(), ElementsAre("1"));
    EXPECT_EQ(hub_.CompleteAll(sink), 2);
  }
}

TEST_F(WatchHubTest, WatchersCloseTogetherShareAScan) {
  for (int i = 0; i < 10; ++i) Put("a", std::to_string(i));
  TestSink one;
  TestSink two;
  Open(one, Key("a", 2));
  Open(two, Range("a", "b", 6));
  const std::optional<NeedHistory> need = hub_.PollHistory();
  ASSERT_TRUE(need.has_value());
  Answer(*need);
  EXPECT_EQ(one.events.size(), 10U);
  EXPECT_EQ(two.events.size(), 6U);
  EXPECT_FALSE(hub_.PollHistory().has_value());
}

TEST_F(WatchHubTest, OneFarBehindAndThoseNearlyThereTakeTurns) {
  constexpr int kRevisions = 12'000;  // more than a cohort
  for (int i = 0; i < kRevisions; ++i) Put("b", "x");
  TestSink far;
  TestSink near;
  Open(far, Key("rare", 2));
  Open(near, Key("b", hub_.revision() - 5));
  for (int step = 0; step < 2; ++step) {
    const std::optional<NeedHistory> need = hub_.PollHistory();
    ASSERT_TRUE(need.has_value());
    Answer(*need, 10);
  }
  EXPECT_EQ(near.events.size(), 6U);
  EXPECT_EQ(hub_.Complete(*near.watcher), hub_.revision());
  EXPECT_EQ(hub_.behind(), 1U);
  // Another of those comes with each step, and the first gets on all the same.
  std::deque<TestSink> others;
  for (int step = 0; step < 2 * (kRevisions / 1000 + 1); ++step) {
    Open(others.emplace_back(), Key("b", hub_.revision()));
    const std::optional<NeedHistory> need = hub_.PollHistory();
    ASSERT_TRUE(need.has_value());
    Answer(*need, 1000);
  }
  EXPECT_EQ(hub_.Complete(*far.watcher), hub_.revision());
}

TEST_F(WatchHubTest, SkippedRevisionsComeFromHistoryWithoutReplay) {
  TestSink sink;
  Open(sink, Key("a"));
  Put("a", "1");
  for (const char* value : {"2", "3", "4"}) model_.Commit({{"a", std::string(value)}});
  hub_.OnView(5, 0);  // a snapshot was installed
  AnswerHistory();
  Put("a", "5");
  EXPECT_THAT(sink.Values(), ElementsAre("1", "2", "3", "4", "5"));
}

TEST_F(WatchHubTest, CompactedWhileBehindIsCanceledWithTheRevision) {
  Put("a", "1");
  Put("a", "2");
  TestSink sink;
  Open(sink, Key("a", 2));
  const std::optional<NeedHistory> need = hub_.PollHistory();
  ASSERT_TRUE(need.has_value());
  hub_.OnHistory({.error = mvcc::Error::kCompacted});
  EXPECT_FALSE(hub_.PollHistory().has_value()) << "asks again only once the view has changed";
  hub_.OnView(3, 3);
  ASSERT_TRUE(hub_.PollHistory().has_value());
  hub_.OnHistory({.error = mvcc::Error::kCompacted});
  EXPECT_TRUE(sink.canceled);
  EXPECT_EQ(sink.compact_revision, 3);
  EXPECT_EQ(hub_.watchers(), 0U);
}

TEST_F(WatchHubTest, OpensOnlyAtItsMinimumRevision) {
  TestSink sink;
  WatchSpec spec = Key("a");
  spec.min_revision = 2;
  sink.watcher = hub_.Prepare(spec, sink);
  EXPECT_FALSE(hub_.TryOpen(*sink.watcher));
  Put("a", "1");
  EXPECT_TRUE(sink.ready);
  EXPECT_TRUE(hub_.TryOpen(*sink.watcher));
  EXPECT_EQ(sink.opened_at, 2);
}

}  // namespace
}  // namespace coppice::replica
