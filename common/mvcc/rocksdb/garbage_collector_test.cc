// Counts the bytes that the engine writes and keeps while rows are erased.
#include <gtest/gtest.h>

#include <algorithm>
#include <filesystem>
#include <fstream>
#include <future>
#include <string>
#include <vector>

#include "common/base/rng.h"
#include "common/mvcc/rocksdb/rocksdb_engine.h"
#include "common/mvcc/testing/harness.h"
#include "rocksdb/db.h"
#include "rocksdb/env.h"

namespace coppice::mvcc {
namespace {

class GarbageTest : public ::testing::Test {
 protected:
  static constexpr auto kRev = KvEngine::Family::kRev;
  static constexpr std::size_t kRowBytes = 2000;
  static constexpr std::size_t kRowCount = 4000;
  static constexpr std::size_t kStoreBytes = kRowCount * kRowBytes;

  GarbageTest() { Reopen(); }

  void Reopen(bool bulk_load = false) {
    engine_.reset();
    RocksDbOptions options;
    options.compression = Compression::kNone;
    options.write_buffer_bytes = 4U << 20;
    options.bulk_load = bulk_load;
    options.free_space = free_space_;
    engine_ = OpenRocksDb(place_.NewPath(), options).value();
  }
  std::string NewKey() { return live_.emplace_back(std::to_string(next_row_++)); }
  void Put(std::size_t count, std::size_t bytes = kRowBytes) {
    for (std::size_t i = 0; i < count; ++i) {
      ASSERT_TRUE(engine_->Apply({{{kRev, NewKey(), std::string(bytes, 'v')}}}).ok());
    }
  }
  // Writes kStoreBytes in four files.
  void Fill() {
    for (int i = 0; i < 4; ++i) {
      Put(kRowCount / 4);
      Settle();
    }
  }
  void Erase(std::size_t index) {
    ASSERT_TRUE(engine_->Apply({{{kRev, live_[index], "", true}}}).ok());
    live_.erase(live_.begin() + static_cast<std::ptrdiff_t>(index));
  }
  void EraseRandom(std::size_t count) {
    for (std::size_t i = 0; i < count; ++i) Erase(rng_.Below(live_.size()));
  }

  // Flushes, and waits for the work that follows. A turn of the collector that coincides with a
  // flush is postponed until the next.
  void Settle() {
    for (int i = 0; i < 3; ++i) {
      ASSERT_TRUE(engine_->Flush().ok());
      while (!CompactionQueueEmptied()) continue;
    }
  }
  static bool CompactionQueueEmptied() {
    using Task = std::packaged_task<bool()>;
    rocksdb::Env* env = rocksdb::Env::Default();
    auto* task = new Task([env] { return env->GetThreadPoolQueueLen() == 0; });
    std::future<bool> empty = task->get_future();
    env->Schedule([](void* raw) { (*std::unique_ptr<Task>(static_cast<Task*>(raw)))(); }, task);
    return empty.get();
  }

  // Returns the bytes that the process has written since the last call.
  std::uint64_t TakeWritten() {
    std::ifstream io("/proc/self/io");
    std::string name;
    std::uint64_t total = 0;
    while (name != "wchar:" && io >> name >> total) continue;
    EXPECT_EQ(name, "wchar:");
    return total - std::exchange(written_, total);
  }
  std::size_t Tables() const {
    std::size_t count = 0;
    for (const auto& file : std::filesystem::directory_iterator(place_.NewPath())) {
      if (file.path().extension() == ".sst") ++count;
    }
    return count;
  }
  static std::vector<std::string> KeysOf(const auto& source) {
    std::vector<std::string> keys;
    const auto add = [&](auto key, auto) { return !keys.emplace_back(key).empty(); };
    EXPECT_TRUE(source.Scan(kRev, "", "", add).ok());
    return keys;
  }
  void TearDown() override {
    Reopen();
    EXPECT_EQ(KeysOf(*engine_), live_);
  }

  testing::RocksDbPlace place_;
  FreeSpace free_space_;
  std::unique_ptr<KvEngine> engine_;
  std::vector<std::string> live_;
  int next_row_ = 1'000'000;
  std::uint64_t written_ = 0;
  Rng rng_{1};
};

TEST_F(GarbageTest, ScatteredUpdatesKeepWritesSpaceAndFilesBounded) {
  Fill();
  TakeWritten();
  for (int round = 0; round < 100; ++round) {
    EraseRandom(kRowCount / 100);
    Put(kRowCount / 100);
    Settle();
    ASSERT_LT(engine_->DiskBytes(), kStoreBytes * 3 / 2) << round;
    ASSERT_LT(Tables(), 40U) << round;
  }
  EXPECT_LT(TakeWritten(), 8 * kStoreBytes);
}

TEST_F(GarbageTest, NewRowsMoveDownWithoutARewrite) {
  Put(kRowCount / 4);
  Settle();
  TakeWritten();
  Fill();
  for (int flush = 0; flush < 10; ++flush) {
    EraseRandom(20);
    Settle();
  }
  EXPECT_LT(TakeWritten(), kStoreBytes * 11 / 10);
}

TEST_F(GarbageTest, OnlyTheFileWithMuchGarbageIsRewritten) {
  Fill();
  TakeWritten();
  for (std::size_t i = 0; i < kRowCount / 8; ++i) Erase(i);  // half of the first file
  EraseRandom(kRowCount / 50);
  Settle();
  EXPECT_LT(engine_->DiskBytes(), kStoreBytes * 95 / 100);
  EXPECT_LT(TakeWritten(), kStoreBytes / 4);
}

TEST_F(GarbageTest, AFewLargeRowsCountByTheirBytes) {
  for (int i = 0; i < 10; ++i) {
    Put(1, 200'000);
    Put(100, 100);
  }
  Settle();
  for (std::size_t i = 0; i < 10; ++i) Erase(100 * i);
  Settle();
  EXPECT_LT(engine_->DiskBytes(), 200'000U);
}

TEST_F(GarbageTest, ErasingEverythingLeavesNoFile) {
  Fill();
  EraseRandom(kRowCount);
  Settle();
  EXPECT_EQ(Tables(), 0U);
  Put(2000, 10);  // these never reach a file, but their erasures do
  EraseRandom(2000);
  Settle();
  EXPECT_EQ(Tables(), 0U);
}

TEST_F(GarbageTest, ASnapshotKeepsItsRowsAndCostsAtMostOneRewrite) {
  Fill();
  TakeWritten();
  const std::vector<std::string> before = live_;
  auto snapshot = engine_->TakeSnapshot();
  for (int round = 0; round < 8; ++round) {
    EraseRandom(kRowCount / 10);
    Settle();
  }
  EXPECT_EQ(KeysOf(*snapshot), before);
  EXPECT_LT(TakeWritten(), kStoreBytes * 11 / 10);
  snapshot.reset();
  Settle();
  EXPECT_LT(engine_->DiskBytes(), kStoreBytes / 4);
}

TEST_F(GarbageTest, OpeningRewritesNothingAndDefragmentationFreesTheRest) {
  Fill();
  EraseRandom(kRowCount / 8);
  Settle();
  TakeWritten();
  Reopen();
  Settle();
  EXPECT_LT(TakeWritten(), kStoreBytes / 50);
  EXPECT_GT(engine_->DiskBytes(), kStoreBytes);
  ASSERT_TRUE(engine_->Defragment().ok());
  EXPECT_LT(engine_->DiskBytes(), kStoreBytes * 9 / 10);
}

TEST_F(GarbageTest, DefragmentationWritesTheNewestRowsOnce) {
  Fill();
  Put(kRowCount / 10);
  EraseRandom(10);
  Settle();
  TakeWritten();
  ASSERT_TRUE(engine_->Defragment().ok());
  const std::uint64_t written = TakeWritten();
  EXPECT_GT(written, kStoreBytes * 108 / 100);
  EXPECT_LT(written, kStoreBytes * 115 / 100);
}

TEST_F(GarbageTest, AStopEndsADefragmentationThatIsUnderWay) {
  static thread_local int checks_until_stop = 0;
  // Each write to a large file checks the free space.
  free_space_ = [this] {
    if (--checks_until_stop == 0) engine_->StopCompacting();
    return std::uint64_t{1} << 40;
  };
  Reopen();
  Fill();
  TakeWritten();
  checks_until_stop = 2;
  EXPECT_FALSE(engine_->Defragment().ok());
  EXPECT_LT(TakeWritten(), kStoreBytes / 2);
  Put(10);
  ASSERT_TRUE(engine_->Flush().ok());
  Reopen();
  EXPECT_EQ(KeysOf(*engine_), live_);
}

TEST_F(GarbageTest, LoadedRowsAreWrittenOnceAndCollectedLikeOthers) {
  Reopen(/*bulk_load=*/true);
  TakeWritten();
  Put(kRowCount * 3 / 2);
  EXPECT_FALSE(engine_->Apply({{{kRev, live_.back(), "out of order"}}}).ok());
  ASSERT_TRUE(engine_->Flush().ok());
  Reopen();
  Settle();
  EXPECT_EQ(KeysOf(*engine_), live_);
  EXPECT_EQ(Tables(), 3U);
  EXPECT_LT(TakeWritten(), kStoreBytes * 16 / 10);
  EraseRandom(kRowCount * 3 / 4);
  Settle();
  EXPECT_LT(engine_->DiskBytes(), kStoreBytes);
}

TEST_F(GarbageTest, AFileOfAnEarlierReleaseIsSampledByReadingIt) {
  engine_.reset();
  {
    rocksdb::Options options;
    options.compression = rocksdb::kNoCompression;
    std::vector<rocksdb::ColumnFamilyHandle*> handles;
    rocksdb::DB* raw = nullptr;
    ASSERT_TRUE(rocksdb::DB::Open(options, place_.NewPath(),
                                  {{"default", options}, {"rev", options}, {"meta", options}},
                                  &handles, &raw)
                    .ok());
    const std::unique_ptr<rocksdb::DB> db(raw);
    for (std::size_t i = 0; i < kRowCount; ++i) {
      ASSERT_TRUE(db->Put({}, handles[1], NewKey(), std::string(kRowBytes, 'v')).ok());
    }
    rocksdb::CompactRangeOptions move;
    move.change_level = true;
    move.target_level = 3;
    ASSERT_TRUE(db->CompactRange(move, handles[1], nullptr, nullptr).ok());
    for (auto* handle : handles) ASSERT_TRUE(db->DestroyColumnFamilyHandle(handle).ok());
  }
  Reopen();
  TakeWritten();
  EraseRandom(kRowCount / 10);
  Settle();
  EXPECT_LT(TakeWritten(), kStoreBytes / 50);
  EraseRandom(kRowCount * 3 / 10);
  Settle();
  EXPECT_LT(engine_->DiskBytes(), kStoreBytes * 2 / 3);
}

}  // namespace
}  // namespace coppice::mvcc
