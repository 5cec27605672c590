// What reads of many superseded versions cost the engine. The model test checks their results.

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <memory>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "common/mvcc/rows.h"
#include "common/mvcc/testing/harness.h"
#include "common/mvcc/write_behind_engine.h"
#include "rocksdb/perf_context.h"
#include "rocksdb/perf_level.h"

namespace coppice::mvcc {
namespace {

using testing::All;
using testing::Harness;

struct EngineReads {
  int gets = 0;
  int scans = 0;
  std::size_t scanned_bytes = 0;
};

class CountingPlace final : public testing::Place {
 public:
  explicit CountingPlace(EngineReads& reads) : reads_(reads) {}
  std::unique_ptr<KvEngine> Open() override { return std::make_unique<Engine>(reads_); }
  void Crash() override {}

 private:
  class Engine final : public KvEngine {
   public:
    explicit Engine(EngineReads& reads) : reads_(reads) {}
    Status Apply(std::span<const Write> batch) override { return rows_.Apply(batch); }
    bool Stalled() const override { return false; }
    Status Get(Family family, std::string_view key, std::string& value) const override {
      ++reads_.gets;
      return rows_.Get(family, key, value);
    }
    Status Scan(
        Family family, std::string_view begin, std::string_view end,
        const std::function<bool(std::string_view, std::string_view)>& visit) const override {
      ++reads_.scans;
      return rows_.Scan(family, begin, end, [&](auto key, auto value) {
        reads_.scanned_bytes += value.size();
        return visit(key, value);
      });
    }
    std::unique_ptr<KvSnapshot> TakeSnapshot() const override { return rows_.TakeSnapshot(); }
    Status Flush() override { return rows_.Flush(); }
    Status Defragment() override { return OkStatus(); }
    void StopCompacting() override {}
    std::uint64_t DiskBytes() const override { return 0; }

   private:
    EngineReads& reads_;
    MemoryEngine rows_{std::make_shared<MemoryDisk>()};
  };

  EngineReads& reads_;
};

class OldRevision : public ::testing::Test {
 protected:
  static std::string KeyOf(int i) { return fmt::format("k{:06}", i); }
  // Puts every `stride`th key, in a scattered order. Returns the revision before.
  Revision PutKeys(int keys, const std::string& value, int stride = 1) {
    const Revision before = h_.View().revision;
    std::vector<Command> puts;
    for (std::int64_t i = 0; i < keys; i += stride) {
      puts.push_back(testing::MakePut(KeyOf(static_cast<int>(i * 7919 % keys)), value));
    }
    h_.Apply(std::move(puts));
    reads_ = {};
    return before;
  }

  EngineReads reads_;
  Harness h_{std::make_unique<CountingPlace>(reads_)};
};

TEST_F(OldRevision, AListOfChangedKeysIsOneScanInWhateverOrderTheyWereWritten) {
  PutKeys(1000, std::string(200, 'o'));
  const std::string whole = h_.Range({.range = All()}).kvs;
  const std::string keys = h_.Range({.range = All(), .keys_only = true}).kvs;
  const Revision old = PutKeys(1000, "new");
  EXPECT_EQ(h_.Range({.range = All(), .revision = old, .count_only = true}).count, 1000);
  EXPECT_EQ(reads_.gets + reads_.scans, 0);
  EXPECT_EQ(h_.Range({.range = All(), .revision = old}).kvs, whole);
  EXPECT_EQ(h_.Range({.range = All(), .revision = old, .keys_only = true}).kvs, keys);
  EXPECT_EQ(reads_.gets, 0);
  EXPECT_EQ(reads_.scans, 2);
}

TEST_F(OldRevision, AListMayHaveMoreKeysThanOneBatch) {
  PutKeys(70'000, "old");
  const std::string whole = h_.Range({.range = All()}).kvs;
  const Revision old = PutKeys(70'000, "newer", 50);
  EXPECT_TRUE(h_.Range({.range = All(), .revision = old}).kvs == whole);
  EXPECT_EQ(reads_.gets, 70'000 / 50);
  EXPECT_EQ(reads_.scans, 0);  // the rows lie far apart
}

TEST_F(OldRevision, LargeRowsBetweenTheWantedOnesAreRarelyRead) {
  constexpr std::size_t kLarge = 100'000;
  for (int i = 0; i < 200; ++i) {
    h_.Put(KeyOf(i), "old");
    h_.Put("other", std::string(kLarge, 'x'));
  }
  const Revision old = PutKeys(200, "new");
  EXPECT_EQ(h_.Read({.range = testing::Between("k", "l"), .revision = old}).size(), 200U);
  EXPECT_LT(reads_.scanned_bytes, 5 * kLarge);
}

TEST_F(OldRevision, PredecessorsForAWatchAreScannedToo) {
  PutKeys(1000, "old");
  const Revision old = PutKeys(1000, "new");
  std::vector<EventBatchPtr> history;
  Revision next = 0;
  ASSERT_EQ(h_.store().ScanHistory(old + 1, old + 1000, 1000, true, history, next), Error::kNone);
  ASSERT_EQ(history.size(), 1000U);
  for (const EventBatchPtr& batch : history) {
    EXPECT_EQ(batch->events.at(0).prev->key(), batch->events[0].record->key());
    EXPECT_EQ(batch->events[0].prev->value(), "old");
  }
  EXPECT_EQ(reads_.gets, 0);
}

TEST_F(OldRevision, ARowThatIsMissingOrAnotherFailsTheList) {
  PutKeys(100, "old");
  const RangeOp list{.range = All(), .revision = PutKeys(100, "new")};
  const RowId id{50, 0};
  const RecordPtr longer = Record::Make({"k", std::string(100, 'v'), 2, id, 1});
  for (const KvEngine::Write& damage :
       {RowWrite(*longer), KvEngine::Write{KvEngine::Family::kRev, RowKey(id), "malformed"},
        KvEngine::Write{KvEngine::Family::kRev, RowKey(id), "", true}}) {
    ASSERT_TRUE(h_.store().engine()->Apply({&damage, 1}).ok());
    h_.Range(list, Error::kDamaged);
  }
}

TEST(OldRevisionOnRocksDb, AListDoesNotStepThroughCompactedRows) {
  Harness h(std::make_unique<testing::RocksDbPlace>());
  for (int i = 0; i < 5000; ++i) h.Put(fmt::format("t{}", i), "x");
  for (int i = 0; i < 10; ++i) {
    h.Put(fmt::format("k{}", i), "old");
    if (i == 4) h.Delete(testing::Between("t", "u"));
  }
  const RangeOp list{.range = All(), .revision = h.View().revision};
  const std::string whole = h.Range(list).kvs;
  for (int i = 0; i < 10; ++i) h.Put(fmt::format("k{}", i), "new");
  ASSERT_EQ(h.Compact(list.revision), Error::kNone);
  h.CollectAll();
  rocksdb::SetPerfLevel(rocksdb::PerfLevel::kEnableCount);
  rocksdb::get_perf_context()->Reset();
  EXPECT_EQ(h.Range(list).kvs, whole);
  EXPECT_LT(rocksdb::get_perf_context()->internal_delete_skipped_count, 100U);
}

TEST(OldRevisionWithQueuedRows, OnlyARowThatIsQueuedDrainsTheQueue) {
  const auto disk = std::make_shared<MemoryDisk>();
  WriteBehindEngine engine(std::make_unique<MemoryEngine>(disk));
  std::vector<WantedRow> wanted;
  for (Revision revision = 1; revision <= 20; ++revision) {
    wanted.push_back({.id = {revision, 0}});
    std::vector batch{RowWrite(*Record::Make({"k", "v", 1, {revision, 0}, revision}))};
    ASSERT_TRUE((revision < 20 ? engine.Apply(batch) : engine.Enqueue(batch)).ok());
  }
  const auto read = [&](std::size_t count) {
    std::size_t visited = 0;
    EXPECT_TRUE(RowSource(engine).GetMany(std::span(wanted).first(count), nullptr,
                                          [&visited](auto, const auto&) { return ++visited > 0; }));
    return visited;
  };
  std::string value;
  EXPECT_EQ(read(19), 19U);
  EXPECT_FALSE(MemoryEngine(disk).Get(KvEngine::Family::kRev, RowKey({20, 0}), value).ok());
  EXPECT_EQ(read(20), 20U);
}

TEST_F(OldRevision, ACanceledListEndsItsScan) {
  class UntilScanned final : public Effort {
   public:
    explicit UntilScanned(const EngineReads& reads) : Effort(0, true), reads_(reads) {}

   private:
    std::int64_t More() override { return reads_.scans == 0 ? 100 : 0; }
    const EngineReads& reads_;
  };
  PutKeys(1000, "old");
  const RangeOp list{.range = All(), .revision = PutKeys(1000, "new")};
  UntilScanned effort(reads_);
  RangeResult out;
  EXPECT_EQ(h_.store().Range(h_.View(), list, out, &effort), Error::kNone);
  EXPECT_TRUE(effort.over());
  EXPECT_EQ(reads_.gets, 0);
  EXPECT_LT(reads_.scanned_bytes, 1000U);
}

}  // namespace
}  // namespace coppice::mvcc
