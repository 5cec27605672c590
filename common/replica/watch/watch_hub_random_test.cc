#include <gtest/gtest.h>

#include <cstdint>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "common/base/rng.h"
#include "common/mvcc/testing/event_ballast.h"
#include "common/mvcc/testing/watch_model.h"
#include "common/replica/testing/model_history.h"
#include "common/replica/testing/test_sink.h"
#include "common/replica/watch/watch_hub.h"

namespace coppice::replica {
namespace {

using mvcc::KeyRange;
using mvcc::WatchModel;
using mvcc::WatchSpec;

// --- Random runs against the model.

class RandomHub {
 public:
  // `step_bytes`: WatchHubOptions's.
  RandomHub(std::uint64_t seed, std::size_t step_bytes, const mvcc::EventMemory& memory = {})
      : rng_(seed),
        hub_({.cohort_revisions = 20, .step_bytes = step_bytes, .memory = memory}, 1, 0) {}

  void Run(int steps) {
    for (int i = 0; i < steps; ++i) Step();
    Heal();
    for (auto& w : watched_) CheckFinal(*w);
  }

 private:
  struct Watched {
    TestSink sink;
    WatchSpec spec;
    Revision start = 0;
  };

  void Step() {
    if (hub_.memory().used() != 0) Compete();
    if (rng_.Chance(0.3)) hub_.Continue();
    switch (rng_.Below(10)) {
      case 0:
        Create();
        break;
      case 1:
        Block();
        break;
      case 2:
        Unblock();
        break;
      case 3:
        if (rng_.Chance(0.1)) Close();
        break;
      case 4:
        History();
        break;
      case 5:
        if (rng_.Chance(0.05)) compact_ = rng_.Between(compact_, model_.revision());
        hub_.OnView(model_.revision(), compact_);
        break;
      default:
        Commit();
    }
    OpenReady();
    CheckProgress();
  }

  // As other loops would.
  void Compete() {
    if (rng_.Chance(0.05)) other_.Acquire();
    if (rng_.Chance(0.1)) other_.Release();
    if (rng_.Chance(0.05)) ballast_ = mvcc::Ballast(hub_.memory(), rng_.Below(250'000));
  }

  std::string RandomKey() { return std::string(1, static_cast<char>('a' + rng_.Below(6))); }

  void Commit() {
    std::vector<WatchModel::Write> writes;
    std::set<std::string> keys;
    for (std::uint64_t n = 1 + rng_.Below(3); n > 0; --n) {
      std::string key = RandomKey();
      if (!keys.insert(key).second) continue;
      std::optional<std::string> value = "v" + std::to_string(++values_);
      if (rng_.Chance(0.3)) value = std::nullopt;
      writes.push_back({std::move(key), std::move(value)});
    }
    const mvcc::EventBatchPtr batch = model_.Commit(writes);
    if (batch != nullptr && !rng_.Chance(0.02)) hub_.OnBatch(batch);  // else the hub skips it
  }

  void Create() {
    auto w = std::make_unique<Watched>();
    const std::string key = RandomKey();
    const char* const ends[] = {"", "", "d", "g", "\0"};
    const std::uint64_t pick = rng_.Below(5);
    w->spec.range = KeyRange::FromWire(key, pick == 4 ? std::string(1, '\0') : ends[pick]);
    if (w->spec.range.Empty()) return;
    w->spec.filters = {rng_.Chance(0.2), rng_.Chance(0.2)};
    w->spec.prev_kv = rng_.Chance(0.5);
    w->spec.start = rng_.Chance(0.4) ? 0 : rng_.Between(1, model_.revision() + 5);
    if (rng_.Chance(0.3)) w->sink.room = 1 + rng_.Below(5);
    w->sink.watcher = hub_.Prepare(w->spec, w->sink);
    TryOpen(*w);
    watched_.push_back(std::move(w));
  }

  // One that comes while a revision is under way waits until it is out.
  void TryOpen(Watched& w) {
    w.sink.ready = false;
    if (!hub_.TryOpen(*w.sink.watcher)) return;
    w.start = w.spec.start == 0 ? w.sink.opened_at + 1 : w.spec.start;
  }
  void OpenReady() {
    for (auto& w : watched_) {
      if (w->sink.opened_at == 0 && w->sink.ready) TryOpen(*w);
    }
  }

  Watched* Pick() {
    if (watched_.empty()) return nullptr;
    return watched_[rng_.Below(watched_.size())].get();
  }
  void Block() {
    if (Watched* w = Pick()) w->sink.writable = false;
  }
  void Unblock() {
    Watched* w = Pick();
    if (w == nullptr || w->sink.writable) return;
    w->sink.writable = true;
    w->sink.room = rng_.Chance(0.5) ? UINT64_MAX : 1 + rng_.Below(5);
    hub_.Drained(w->sink);
  }
  void Close() {
    if (watched_.empty()) return;
    const std::size_t at = rng_.Below(watched_.size());
    if (watched_[at]->sink.watcher != nullptr) hub_.Close(*watched_[at]->sink.watcher);
    watched_.erase(watched_.begin() + static_cast<std::ptrdiff_t>(at));
  }
  // Asks or answers: batches arrive between the two.
  void History() {
    if (!need_.has_value()) {
      need_ = hub_.PollHistory();
      return;
    }
    replica::History history;
    if (need_->from < compact_ && rng_.Chance(0.5)) {  // else the ring had it
      hub_.OnView(model_.revision(), compact_);
      history.error = mvcc::Error::kCompacted;
    } else if (need_->step_bytes < 100 && need_->revision_bytes == 0 && rng_.Chance(0.3)) {
      history.needs_ticket = true;
    } else if (!need_->lookups.empty() && rng_.Chance(0.8)) {
      history = LookUpInModel(model_, *need_, 1 + rng_.Below(8));
    } else {
      history.batches = model_.From(need_->from, 1 + rng_.Below(8));
      history.next = history.batches.empty() ? need_->to + 1 : history.batches.back()->revision + 1;
    }
    need_.reset();
    hub_.OnHistory(history);
  }

  void CheckProgress() {
    Watched* w = Pick();
    if (w == nullptr || w->sink.watcher == nullptr) return;
    const Revision complete = hub_.Complete(*w->sink.watcher);
    EXPECT_TRUE(complete == 0 || hub_.CompleteAll(w->sink) == complete);
    if (complete == 0) return;
    EXPECT_EQ(w->sink.events,
              model_.Expected(w->spec, w->start, complete, compact_, w->sink.events));
  }

  void Heal() {
    other_.Release();
    ballast_ = nullptr;
    for (int round = 0; round < 10'000; ++round) {
      const bool more = hub_.Continue();
      OpenReady();
      hub_.OnView(model_.revision(), compact_);
      for (auto& w : watched_) {
        if (w->sink.writable) continue;
        w->sink.writable = true;
        hub_.Drained(w->sink);
      }
      History();
      if (hub_.behind() == 0 && !more) return;
    }
    FAIL() << "watchers did not catch up";
  }

  void CheckFinal(Watched& w) {
    EXPECT_NE(w.sink.opened_at, 0);
    if (!w.sink.canceled) {
      EXPECT_EQ(w.sink.events,
                model_.Expected(w.spec, w.start, model_.revision(), compact_, w.sink.events));
      return;
    }
    EXPECT_LE(w.sink.compact_revision, compact_);
    EXPECT_EQ(w.sink.events,
              model_.Expected(w.spec, w.start, w.sink.last_revision, compact_, w.sink.events));
    EXPECT_LT(std::max(w.start, w.sink.last_revision), compact_);
  }

  Rng rng_;
  WatchModel model_;
  WatchHub hub_;
  mvcc::EventMemory::Ticket other_{hub_.memory()};
  mvcc::EncodedEventsPtr ballast_;
  std::vector<std::unique_ptr<Watched>> watched_;
  std::optional<NeedHistory> need_;
  Revision compact_ = 0;
  int values_ = 0;
};

TEST(WatchHubRandom, EveryWatcherGetsWhatTheModelSays) {
  for (std::uint64_t seed = 1; seed <= 60; ++seed) {
    SCOPED_TRACE(seed);
    RandomHub(seed, SIZE_MAX).Run(800);
    if (testing::Test::HasFailure()) return;
  }
}

TEST(WatchHubRandom, SoTheyDoWhereRevisionsTakeManySteps) {
  for (std::uint64_t seed = 1; seed <= 60; ++seed) {
    SCOPED_TRACE(seed);
    RandomHub(seed, 100 + seed * 5).Run(800);
    if (testing::Test::HasFailure()) return;
  }
}

TEST(WatchHubRandom, SoTheyDoWhileOtherLoopsTakeTheMemory) {
  for (std::uint64_t seed = 1; seed <= 60 && !testing::Test::HasFailure(); ++seed) {
    SCOPED_TRACE(seed);
    Budget budget(SIZE_MAX);
    const mvcc::EventMemory memory({.held = 100'000, .step = seed, .shared = 1}, budget);
    RandomHub(seed, seed % 2 == 0 ? SIZE_MAX : 300, memory).Run(800);
    EXPECT_EQ(budget.used(), 0U);
  }
}

// --- Steps.

class SteppingHubTest : public testing::Test {
 protected:
  SteppingHubTest() { sink_.watcher = Open(sink_); }
  mvcc::Watcher* Open(TestSink& sink) {
    sink.watcher = hub_.Prepare({.range = KeyRange::FromWire("k", "l")}, sink);
    hub_.TryOpen(*sink.watcher);
    return sink.watcher;
  }
  // A revision that takes some steps.
  void CommitLarge() {
    std::vector<WatchModel::Write> writes;
    for (char key = 'a'; key <= 'z'; ++key) writes.push_back({std::string("k") + key, "value"});
    hub_.OnBatch(model_.Commit(writes));
  }

  WatchModel model_;
  WatchHub hub_{{.step_bytes = 1000}, 1, 0};
  TestSink sink_;
};

TEST_F(SteppingHubTest, ALargeRevisionIsDeliveredAtOnceAfterSomeSteps) {
  CommitLarge();
  hub_.OnBatch(model_.Commit({{"kz", "later"}}));
  EXPECT_TRUE(sink_.events.empty());
  EXPECT_EQ(hub_.revision(), 1);
  EXPECT_EQ(hub_.Complete(*sink_.watcher), 1);
  int steps = 1;
  while (hub_.Continue()) ++steps;
  EXPECT_GE(steps, 3);
  EXPECT_EQ(sink_.events.size(), 27U);
  EXPECT_EQ(hub_.revision(), 3);
}

TEST_F(SteppingHubTest, AWatcherThatComesInBetweenOpensBehindTheRevision) {
  CommitLarge();
  TestSink late;
  Open(late);
  EXPECT_EQ(late.opened_at, 0);
  while (hub_.Continue()) {
  }
  EXPECT_TRUE(late.ready);
  EXPECT_TRUE(hub_.TryOpen(*late.watcher));
  EXPECT_EQ(late.opened_at, 2);
  EXPECT_TRUE(late.events.empty());
  hub_.Close(*late.watcher);
}

TEST_F(SteppingHubTest, WhoLeavesInBetweenIsNotMissed) {
  CommitLarge();
  hub_.Close(*sink_.watcher);
  EXPECT_EQ(hub_.ranges(), 1U) << "its group is in use";
  while (hub_.Continue()) {
  }
  EXPECT_EQ(hub_.ranges(), 0U);
  EXPECT_EQ(hub_.revision(), 2);
}

}  // namespace
}  // namespace coppice::replica
