// A snapshot takes the place of what a store holds, under its readers.

#include <gtest/gtest.h>

#include <condition_variable>
#include <functional>
#include <memory>
#include <mutex>
#include <span>
#include <string>
#include <thread>
#include <utility>
#include <vector>

#include "common/base/rng.h"
#include "common/mvcc/testing/harness.h"

namespace coppice::mvcc {
namespace {

using testing::All;
using testing::Get;
using testing::Harness;
using testing::MakePut;

std::unique_ptr<testing::Place> MakePlace(bool on_disk) {
  if (on_disk) return std::make_unique<testing::RocksDbPlace>();
  return std::make_unique<testing::MemoryPlace>();
}

std::string Incompressible(std::size_t size) {
  Rng rng(1);
  std::string out(size, '\0');
  for (char& c : out) c = static_cast<char>(rng.Below(256));
  return out;
}

// Two stores of the same log, on both engines. `ahead_` gives the snapshots.
class Install : public ::testing::TestWithParam<bool> {
 protected:
  Install() {
    for (int i = 0; i < 50; ++i) ahead_.Put("k" + std::to_string(i), "old");
    for (int i = 0; i < 50; i += 2) ahead_.Put("k" + std::to_string(i), "newer");
    store_.Follow(ahead_);
  }
  // Brings `ahead_` further, and `store_` after it.
  Status InstallLater() {
    for (int i = 0; i < 50; ++i) ahead_.Put("k" + std::to_string(i), "later");
    return InstallNow();
  }
  Status InstallNow() {
    auto snapshot = store_.Prepare(ahead_);
    if (!snapshot.ok()) return snapshot.status();
    return store_.Install(ahead_, std::move(snapshot).value());
  }
  std::uint32_t HashOf(Harness& h, Revision revision = 0) {
    HistoryHash hash;
    EXPECT_EQ(h.store().HashKv({revision}, nullptr, hash), Error::kNone);
    return hash.hash;
  }
  // How many generations nobody needs any more. Destroys them.
  int Retired() {
    store_.store().Quiesce(0, true);
    store_.CollectAll();
    int count = 0;
    while (store_.store().snapshots().TakeRetired() != nullptr) ++count;
    return count;
  }

  Harness ahead_{MakePlace(GetParam())};
  Harness store_{MakePlace(GetParam())};
};

TEST_P(Install, TheStoreHoldsWhatTheSnapshotHoldsAndGoesOnFromThere) {
  Store& store = store_.store();
  store.PublishFresh(77);
  ahead_.Apply(AlarmOp{true, NodeId(7), AlarmType::kNoSpace});
  store_.Follow(ahead_);
  const std::uint64_t disk_bytes = store.DiskBytes();

  ahead_.Apply(AlarmOp{false, NodeId(7), AlarmType::kNoSpace});
  std::vector<Command> large;
  large.push_back(MakePut("large", Incompressible(1U << 20)));
  ahead_.Apply(std::move(large), {{"other/row", "1"}});
  ahead_.Apply(AlarmOp{true, NodeId(8), AlarmType::kNoSpace});
  ASSERT_EQ(ahead_.Compact(60), Error::kNone);
  ASSERT_TRUE(InstallNow().ok());

  const ReadView& view = store_.View();
  const ReadView& theirs = ahead_.View();
  EXPECT_EQ(view.revision, theirs.revision);
  EXPECT_EQ(view.applied, theirs.applied);
  EXPECT_EQ(view.term, theirs.term);
  EXPECT_EQ(view.compact_revision, 60);
  EXPECT_EQ(view.fresh_as_of, 77) << "it has all that the store had before";
  EXPECT_EQ(store.upkeep().flushed(), view.applied);
  EXPECT_EQ(store.upkeep().unflushed_bytes(), 0U);
  EXPECT_EQ(store.KeyCount(), 51U);
  EXPECT_GT(store.DiskBytes(), disk_bytes);
  EXPECT_EQ(store.Alarms(), std::vector(1, std::pair(NodeId(8), AlarmType::kNoSpace)));
  EXPECT_EQ(*store.GetMeta("other/row"), "1");
  EXPECT_EQ(HashOf(store_), HashOf(ahead_));
  EXPECT_EQ(HashOf(store_, 60), HashOf(ahead_, 60));

  ahead_.Apply(AlarmOp{false, NodeId(8), AlarmType::kNoSpace});
  ahead_.Put("k1", "1");
  store_.Follow(ahead_);
  EXPECT_EQ(store_.Read(Get("k1"))[0].value, "1");
  EXPECT_EQ(HashOf(store_), HashOf(ahead_));
  EXPECT_LT(store.upkeep().flushed(), store_.View().applied);
  EXPECT_EQ(Retired(), 1);
}

TEST_P(Install, ReadersGoOnWithWhatTheyBeganOn) {
  Store& store = store_.store();
  const RangeResult before = store_.Range({.range = All()});
  const RangeResult before_old = store_.Range({.range = All(), .revision = 51});
  const ReadView& held = store.View(0);
  const auto cursor = store.NewCursor(0, {.range = All()});
  std::string kvs;
  ASSERT_TRUE(cursor->Next(100, kvs));
  ViewPtr pinned = store.Pin(0);

  ASSERT_TRUE(InstallLater().ok());
  // The next one has none of the rows that the old readers need.
  ASSERT_EQ(ahead_.Compact(ahead_.View().revision), Error::kNone);
  ahead_.CollectAll();
  ASSERT_TRUE(InstallNow().ok());
  EXPECT_EQ(store.snapshots().TakeRetired(), nullptr) << "the loop has a view still";

  RangeResult now;
  ASSERT_EQ(store.Range(held, {.range = All()}, now, nullptr), Error::kNone);
  EXPECT_EQ(now.kvs, before.kvs);
  EXPECT_EQ(Retired(), 0) << "a pin and a cursor are left, and what came after them";

  RangeResult old;  // reads superseded rows
  ASSERT_EQ(store.Range(*pinned, {.range = All(), .revision = 51}, old, nullptr), Error::kNone);
  EXPECT_EQ(old.kvs, before_old.kvs);
  while (cursor->Next(100, kvs)) {
  }
  EXPECT_EQ(kvs, before.kvs);
  pinned = nullptr;
  cursor->LetGo();
  EXPECT_EQ(Retired(), 2);
  store_.place().Open();  // it is closed
}

TEST_P(Install, ACursorThatLetGoGoesOnInTheNewState) {
  const RangeResult before = store_.Range({.range = All()});
  const auto cursor = store_.store().NewCursor(0, {.range = All()});
  const auto compacted = store_.store().NewCursor(0, {.range = All()});
  std::string kvs;
  ASSERT_TRUE(cursor->Next(100, kvs));
  cursor->LetGo();
  compacted->LetGo();
  ASSERT_TRUE(InstallLater().ok());
  EXPECT_EQ(Retired(), 1);
  while (cursor->Next(100, kvs)) {
  }
  EXPECT_EQ(cursor->error(), Error::kNone);
  EXPECT_EQ(kvs, before.kvs);

  ASSERT_EQ(ahead_.Compact(ahead_.View().revision), Error::kNone);
  ASSERT_TRUE(InstallNow().ok());
  EXPECT_FALSE(compacted->Next(100, kvs));
  EXPECT_EQ(compacted->error(), Error::kCompacted);
}

TEST_P(Install, EventsBeginAfterTheSnapshotAndHistoryHasTheRest) {
  Store& store = store_.store();
  ASSERT_EQ(store.RingFirst(), 2);
  ASSERT_TRUE(InstallLater().ok());
  const Revision installed = store_.View().revision;
  EXPECT_EQ(store.RingFirst(), installed + 1);
  std::vector<EventBatchPtr> events;
  EXPECT_FALSE(store.EventsFrom(installed, 10, events));
  EXPECT_TRUE(store.EventsFrom(installed + 1, 10, events));
  EXPECT_TRUE(events.empty());
  EXPECT_EQ(store_.History(2).size(), ahead_.History(2).size());

  ahead_.Put("k1", "1");
  store_.Follow(ahead_);
  ASSERT_TRUE(store.EventsFrom(installed + 1, 10, events));
  ASSERT_EQ(events.size(), 1U);
  EXPECT_EQ(events[0]->events[0].prev->value(), "later");
}

TEST_P(Install, AnEarlierStateIsRefusedAndNothingChanges) {
  auto early = store_.Prepare(ahead_);
  ASSERT_TRUE(early.ok());
  ahead_.Put("k1", "1");
  store_.Follow(ahead_);
  const void* const root = store_.View().root;
  const Status refused = store_.store().snapshots().Install(std::move(early).value());
  EXPECT_EQ(refused.code(), StatusCode::kFailedPrecondition);
  EXPECT_EQ(MessageOf(refused),
            "store: the snapshot's applied index is 75, below 76, which this store has reached");
  EXPECT_EQ(store_.View().root, root);
  EXPECT_EQ(store_.store().RingFirst(), 2);
  EXPECT_EQ(Retired(), 1) << "the refused one";
  EXPECT_TRUE(InstallNow().ok()) << "the same state may come again";
}

TEST_P(Install, GarbageCollectionBeginsAnew) {
  for (int i = 0; i < 600; ++i) ahead_.Put("many", std::to_string(i));
  ASSERT_EQ(ahead_.Compact(ahead_.View().revision), Error::kNone);
  store_.Follow(ahead_);
  ASSERT_TRUE(store_.store().upkeep().CollectGarbage()) << "one slice is not enough";
  ahead_.Put("k1", "later");
  ASSERT_TRUE(InstallNow().ok());
  EXPECT_EQ(Retired(), 1);
  int rows = 0;
  const auto count = [&rows](auto, auto) { return ++rows > 0; };
  ASSERT_TRUE(store_.store().engine()->Scan(KvEngine::Family::kRev, "", "", count).ok());
  EXPECT_EQ(rows, 52) << "of 51 keys, and what k1 was at the compact revision";
}

INSTANTIATE_TEST_SUITE_P(Engines, Install, ::testing::Bool(),
                         [](const auto& info) { return info.param ? "RocksDb" : "Memory"; });

// An engine in memory that is as slow as the test wants.
class Slow final : public KvEngine {
 public:
  // What the test and the engine's callers know of each other.
  class Stage {
   public:
    // Of the engine: one of its slow calls runs, until the test or StopCompacting ends it.
    bool Wait() {
      std::unique_lock lock(mutex_);
      ++begun_;
      changed_.notify_all();
      changed_.wait(lock, [this] { return go_on_ || stopped_; });
      return !stopped_;
    }
    void AwaitCall() {
      std::unique_lock lock(mutex_);
      changed_.wait(lock, [this] { return begun_ > 0; });
    }
    void GoOn() { Set(go_on_); }
    void Stop() { Set(stopped_); }

   private:
    void Set(bool& flag) {
      const std::lock_guard lock(mutex_);
      flag = true;
      changed_.notify_all();
    }
    std::mutex mutex_;
    std::condition_variable changed_;
    int begun_ = 0;
    bool go_on_ = false;
    bool stopped_ = false;
  };

  Slow(std::shared_ptr<MemoryDisk> disk, Stage& flush, Stage& compaction)
      : rows_(std::move(disk)), flush_(flush), compaction_(compaction) {}
  Status Apply(std::span<const Write> batch) override { return rows_.Apply(batch); }
  bool Stalled() const override { return false; }
  Status Get(Family family, std::string_view key, std::string& value) const override {
    return rows_.Get(family, key, value);
  }
  Status Scan(Family family, std::string_view begin, std::string_view end,
              const std::function<bool(std::string_view, std::string_view)>& visit) const override {
    return rows_.Scan(family, begin, end, visit);
  }
  std::unique_ptr<KvSnapshot> TakeSnapshot() const override { return rows_.TakeSnapshot(); }
  Status Flush() override {
    flush_.Wait();
    return rows_.Flush();
  }
  Status Defragment() override {
    return compaction_.Wait() ? OkStatus() : MakeStatus(StatusCode::kInternal, "stopped");
  }
  void StopCompacting() override { compaction_.Stop(); }
  std::uint64_t DiskBytes() const override { return 0; }

 private:
  MemoryEngine rows_;
  Stage& flush_;
  Stage& compaction_;
};

class SlowPlace final : public testing::Place {
 public:
  SlowPlace(Slow::Stage& flush, Slow::Stage& compaction) : flush_(flush), compaction_(compaction) {}
  std::unique_ptr<KvEngine> Open() override {
    return std::make_unique<Slow>(std::make_shared<MemoryDisk>(), flush_, compaction_);
  }
  void Crash() override {}

 private:
  Slow::Stage& flush_;
  Slow::Stage& compaction_;
};

class InstallBeside : public ::testing::Test {
 protected:
  void InstallAndWrite() {
    ahead_.Put("a", "2");
    ASSERT_TRUE(store_.Install(ahead_, store_.Prepare(ahead_).value()).ok());
    ahead_.Put("a", "3");
    store_.Follow(ahead_);
  }
  Slow::Stage flush_;
  Slow::Stage compaction_;
  Harness ahead_{std::make_unique<testing::MemoryPlace>()};
  Harness store_{std::make_unique<SlowPlace>(flush_, compaction_)};
};

TEST_F(InstallBeside, AFlushOfWhatWasReplacedMarksNothingFlushed) {
  ahead_.Put("a", "1");
  store_.Follow(ahead_);
  Status flushed;
  std::thread flusher([&] { flushed = store_.store().upkeep().Flush(); });
  flush_.AwaitCall();
  InstallAndWrite();
  const std::size_t unflushed = store_.store().upkeep().unflushed_bytes();
  EXPECT_GT(unflushed, 0U);
  store_.CollectAll();
  EXPECT_EQ(store_.store().snapshots().TakeRetired(), nullptr) << "it is being flushed";
  flush_.GoOn();
  flusher.join();
  EXPECT_TRUE(flushed.ok());
  EXPECT_EQ(store_.store().upkeep().flushed(), Index(2));
  EXPECT_EQ(store_.store().upkeep().unflushed_bytes(), unflushed);
  EXPECT_NE(store_.store().snapshots().TakeRetired(), nullptr);
  ASSERT_TRUE(store_.store().upkeep().Flush().ok());
  EXPECT_EQ(store_.store().upkeep().flushed(), Index(3));
  EXPECT_EQ(store_.store().upkeep().unflushed_bytes(), 0U);
}

TEST_F(InstallBeside, ADefragmentationLeavesWhatWasReplaced) {
  Status defragmented;
  std::thread worker([&] { defragmented = store_.store().upkeep().Defragment(); });
  compaction_.AwaitCall();
  InstallAndWrite();
  worker.join();
  EXPECT_TRUE(defragmented.ok()) << "that of the new engine";
}

TEST(InstallDamaged, ASnapshotThatCannotBeReadChangesNothing) {
  Harness h(std::make_unique<testing::MemoryPlace>());
  h.Put("a", "1");
  const auto refused = [&h](KvEngine::Family family, const std::string& key) {
    auto engine = h.place().Snapshot(*h.store().engine());
    EXPECT_TRUE(engine->Apply(std::vector<KvEngine::Write>{{family, key, "?"}}).ok());
    return h.store().snapshots().Prepare(std::move(engine)).status().code();
  };
  EXPECT_EQ(refused(KvEngine::Family::kRev, "no row"), StatusCode::kDataLoss);
  EXPECT_EQ(refused(KvEngine::Family::kMeta, "mvcc/applied"), StatusCode::kDataLoss);
  EXPECT_EQ(refused(KvEngine::Family::kMeta, "mvcc/format"), StatusCode::kFailedPrecondition);
  h.Put("a", "2");
  EXPECT_EQ(h.Read(Get("a"))[0].value, "2");
}

}  // namespace
}  // namespace coppice::mvcc
