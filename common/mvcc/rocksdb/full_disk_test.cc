// The engine on a small disk, whose free space is its capacity less the store's files.
#include <gtest/gtest.h>
#include <pthread.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <filesystem>
#include <set>
#include <string>
#include <string_view>
#include <thread>

#include "common/base/rng.h"
#include "common/mvcc/rocksdb/rocksdb_engine.h"
#include "common/mvcc/rocksdb/space_keeper.h"
#include "common/mvcc/testing/harness.h"

namespace coppice::mvcc {
namespace {

constexpr std::uint64_t kMebibyte = 1U << 20;
constexpr auto kRows = KvEngine::Family::kRev;

bool OnCompactionThread() {
  std::array<char, 16> name{};
  pthread_getname_np(pthread_self(), name.data(), name.size());
  return std::string_view(name.data()).starts_with("rocksdb:low");
}

class FullDiskTest : public ::testing::Test {
 protected:
  FullDiskTest() { Reopen(); }

  void Reopen(bool keeps_reserve = false) {
    engine_.reset();
    RocksDbOptions options;
    options.compression = Compression::kNone;
    options.keeps_reserve = keeps_reserve;
    options.free_space = [this]() -> std::uint64_t {
      if (OnCompactionThread() && Used() > pause_above_) PauseCompaction();
      const std::uint64_t used = Used();
      if (used > full_above_) return 0;
      return std::max(capacity_.load(), used) - used;
    };
    engine_ = OpenRocksDb(place_.NewPath(), options).value();
  }
  std::uint64_t Used() const {
    std::uint64_t bytes = 0;
    std::error_code gone;
    for (const auto& file : std::filesystem::directory_iterator(place_.NewPath(), gone)) {
      const std::uint64_t size = file.file_size(gone);
      if (!gone) bytes += size;
    }
    return bytes;
  }
  void PauseCompaction() {
    pause_above_ = UINT64_MAX;
    paused_ = true;
    while (paused_) std::this_thread::yield();
  }
  void LeaveFree(std::uint64_t mib) { capacity_ = Used() + mib * kMebibyte; }
  void Put(int count, std::size_t bytes = 64U << 10) {
    for (int i = 0; i < count; ++i) {
      const std::string& key = *live_.insert(std::to_string(next_row_++)).first;
      ASSERT_TRUE(engine_->Apply({{{kRows, key, std::string(bytes, 'v')}}}).ok());
    }
  }
  // Of 4 MiB each.
  void AddTables(int count) {
    for (int i = 0; i < count; ++i) {
      Put(64);
      ASSERT_TRUE(engine_->Flush().ok());
    }
  }
  void EraseOneIn(std::uint64_t n) {
    std::erase_if(live_, [&](const std::string& key) {
      return rng_.Next() % n == 0 && engine_->Apply({{{kRows, key, "", true}}}).ok();
    });
  }
  void EraseFrom(int row) {
    for (auto it = live_.lower_bound(std::to_string(row)); it != live_.end();
         it = live_.erase(it)) {
      ASSERT_TRUE(engine_->Apply({{{kRows, *it, "", true}}}).ok());
    }
  }
  static Status ScanStatus(const KvSnapshot& snapshot) {
    return snapshot.Scan(kRows, "", "", [](auto, auto) { return true; });
  }
  static std::set<std::string> RowsOf(const auto& source) {
    std::set<std::string> rows;
    EXPECT_TRUE(
        source.Scan(kRows, "", "", [&](auto key, auto) { return rows.emplace(key).second; }).ok());
    return rows;
  }

  testing::RocksDbPlace place_;
  std::atomic<std::uint64_t> capacity_{1ULL << 40};
  std::atomic<std::uint64_t> full_above_{UINT64_MAX};  // another program takes the rest then
  // The compaction that passes this size waits until the test clears paused_.
  std::atomic<std::uint64_t> pause_above_{UINT64_MAX};
  std::atomic<bool> paused_{false};
  std::unique_ptr<KvEngine> engine_;
  std::set<std::string> live_;
  int next_row_ = 1'000'000;
  Rng rng_{1};
};

TEST_F(FullDiskTest, DefragmentationWorksInParts) {
  AddTables(12);
  LeaveFree(8);
  EraseOneIn(2);
  ASSERT_TRUE(engine_->Flush().ok());
  LeaveFree(24);  // RocksDB may have merged eight of the tables
  ASSERT_TRUE(engine_->Defragment().ok());
  EXPECT_LT(Used(), 28 * kMebibyte);
  Reopen();
  EXPECT_EQ(RowsOf(*engine_), live_);
}

TEST_F(FullDiskTest, DefragmentationFailsIfNoPartFitsAndWorksAfterMoreErasures) {
  AddTables(3);
  LeaveFree(2);
  EraseOneIn(4);
  ASSERT_TRUE(engine_->Flush().ok());
  EXPECT_EQ(engine_->Defragment().code(), StatusCode::kResourceExhausted);
  EraseOneIn(1);
  ASSERT_TRUE(engine_->Flush().ok());
  EXPECT_TRUE(engine_->Defragment().ok());
  EXPECT_LT(Used(), kMebibyte);
}

TEST_F(FullDiskTest, ACompactionThatRunsOutOfSpaceFreesWhatItTook) {
  AddTables(3);
  EraseOneIn(8);
  ASSERT_TRUE(engine_->Flush().ok());
  const std::uint64_t before = Used();
  full_above_ = before + kMebibyte;
  EXPECT_EQ(engine_->Defragment().code(), StatusCode::kResourceExhausted);
  EXPECT_LT(Used(), before + kMebibyte / 8);
  full_above_ = UINT64_MAX;
  AddTables(1);
  EXPECT_TRUE(engine_->Defragment().ok());
  Reopen();
  EXPECT_EQ(RowsOf(*engine_), live_);
}

TEST(HoldsNeededSpace, TheFullerTheDiskTheLessMayBeHeld) {
  const auto holds = [](std::uint64_t held_kib, std::uint64_t free_mib, std::uint64_t flush_mib) {
    return HoldsNeededSpace(held_kib << 10, free_mib << 20, flush_mib << 20);
  };
  EXPECT_FALSE(holds(1'000'000, 64, 0));
  EXPECT_TRUE(holds(1'000'000, 64, 1));
  EXPECT_FALSE(holds(10'000, 60, 0));
  EXPECT_TRUE(holds(10'000, 30, 0));
  EXPECT_TRUE(holds(10'000, 60, 30));
  EXPECT_TRUE(holds(1024, 10, 30));
  EXPECT_FALSE(holds(1000, 0, 30));
}

TEST_F(FullDiskTest, ASnapshotKeepsItsRows) {
  AddTables(4);
  LeaveFree(90);  // too little for a compaction
  EraseOneIn(2);  // so the files are rewritten
  const std::set<std::string> before = live_;
  const auto snapshot = engine_->TakeSnapshot();
  EraseOneIn(2);
  ASSERT_TRUE(engine_->Flush().ok());
  EXPECT_TRUE(engine_->Defragment().ok());
  EXPECT_EQ(RowsOf(*snapshot), before);
}

TEST_F(FullDiskTest, ASnapshotHoldsNoRowsThatItCannotSee) {
  AddTables(3);
  LeaveFree(20);
  EraseFrom(next_row_ - 128);
  const std::set<std::string> before = live_;
  const auto snapshot = engine_->TakeSnapshot();
  for (int round = 0; round < 12; ++round) {
    AddTables(1);
    EraseFrom(next_row_ - 64);
  }
  ASSERT_TRUE(engine_->Flush().ok());
  EXPECT_TRUE(engine_->Defragment().ok());
  while (Used() > 5 * kMebibyte) std::this_thread::yield();
  EXPECT_EQ(RowsOf(*snapshot), before);
}

TEST_F(FullDiskTest, AFlushCancelsOnlyTheSnapshotThatHoldsItsSpace) {
  const auto earlier = engine_->TakeSnapshot();
  AddTables(3);
  const auto holding = engine_->TakeSnapshot();
  EraseOneIn(1);
  ASSERT_TRUE(engine_->Flush().ok());
  const auto later = engine_->TakeSnapshot();
  Put(128);
  LeaveFree(8);
  EXPECT_EQ(engine_->Flush(), OkStatus());
  EXPECT_EQ(ScanStatus(*holding).code(), StatusCode::kResourceExhausted);
  EXPECT_NE(MessageOf(ScanStatus(*holding)).find("nearly full"), std::string::npos);
  EXPECT_EQ(ScanStatus(*earlier), OkStatus());
  EXPECT_EQ(ScanStatus(*later), OkStatus());
  EXPECT_EQ(RowsOf(*engine_), live_);
}

TEST_F(FullDiskTest, ASnapshotStaysIfThereIsNoRoomToFreeWhatItHolds) {
  AddTables(3);
  LeaveFree(2);
  const std::set<std::string> before = live_;
  const auto snapshot = engine_->TakeSnapshot();
  EraseOneIn(3);
  ASSERT_TRUE(engine_->Flush().ok());
  Put(64);
  EXPECT_EQ(engine_->Flush().code(), StatusCode::kResourceExhausted);
  EXPECT_EQ(RowsOf(*snapshot), before);
}

// As a hash does, which reads all rows in one call.
TEST_F(FullDiskTest, ARunningScanEndsAndLetsGoOfItsFiles) {
  AddTables(5);
  const auto snapshot = engine_->TakeSnapshot();
  LeaveFree(16);
  EraseOneIn(1);
  int rows = 0;
  const Status status = snapshot->Scan(kRows, "", "", [&](auto, auto) {
    if (++rows > 1) return true;
    EXPECT_TRUE(engine_->Flush().ok());
    while (ScanStatus(*snapshot).ok()) std::this_thread::yield();
    return true;
  });
  EXPECT_EQ(status.code(), StatusCode::kResourceExhausted);
  EXPECT_LT(rows, 100);
  while (Used() > kMebibyte) std::this_thread::yield();
}

TEST_F(FullDiskTest, RowsThatWereFlushedWithTheirErasuresAreFreedAfterTheSnapshot) {
  LeaveFree(90);  // too little for a compaction
  Put(256);
  auto snapshot = engine_->TakeSnapshot();
  EraseOneIn(1);
  ASSERT_TRUE(engine_->Flush().ok());
  EXPECT_EQ(RowsOf(*snapshot).size(), 256U);
  LeaveFree(80);
  snapshot = nullptr;
  EXPECT_TRUE(engine_->Defragment().ok());
  while (Used() > kMebibyte) std::this_thread::yield();
}

TEST_F(FullDiskTest, ACrashUndoesAllUnflushedErasures) {
  AddTables(2);
  LeaveFree(16);
  EraseOneIn(2);
  ASSERT_TRUE(engine_->Flush().ok());
  const std::set<std::string> flushed = live_;
  EraseOneIn(2);
  EXPECT_TRUE(engine_->Defragment().ok());
  Reopen();
  EXPECT_EQ(RowsOf(*engine_), flushed);
}

// RocksDB stops writes at 36 files in level 0.
TEST_F(FullDiskTest, WritesGoOnWhileCompactionsDoNotFit) {
  AddTables(6);
  LeaveFree(12);
  for (int i = 0; i < 100; ++i) {
    Put(10, 1000);
    EraseOneIn(100);
    ASSERT_TRUE(engine_->Flush().ok());
    if (i % 45 == 44) {
      const Status status = engine_->Defragment();
      ASSERT_TRUE(status.ok()) << status;
    }
  }
  capacity_ = 1ULL << 40;
  Reopen();
  EXPECT_EQ(RowsOf(*engine_), live_);
  ASSERT_TRUE(engine_->Defragment().ok());
  EXPECT_EQ(RowsOf(*engine_), live_);
}

TEST_F(FullDiskTest, AFlushThatDoesNotFitSaysSoAndLeavesRoomForTheLog) {
  LeaveFree(8);
  Put(160);
  EXPECT_EQ(engine_->Flush().code(), StatusCode::kResourceExhausted);
  EXPECT_GE(capacity_, Used() + kLogMarginBytes);
  Put(1);
  LeaveFree(32);
  while (!engine_->Flush().ok()) std::this_thread::yield();
  Reopen();
  EXPECT_EQ(RowsOf(*engine_), live_);
}

// The applier does not write again during a stall, so it would never learn that the disk is full.
TEST_F(FullDiskTest, AStallEndsWhenItsFlushRunsOutOfSpace) {
  LeaveFree(8);
  const std::string value(kMebibyte, 'v');
  Status status;
  while (status.ok() || status.code() == StatusCode::kUnavailable) {
    status = engine_->Apply({{{kRows, std::to_string(next_row_++), value}}});
  }
  EXPECT_EQ(status.code(), StatusCode::kResourceExhausted) << status;
  EXPECT_FALSE(engine_->Stalled());
}

TEST_F(FullDiskTest, ErasedRowsMakeRoomForAFlush) {
  AddTables(5);
  const std::uint64_t used = Used();  // before garbage collection can free any of it
  EraseOneIn(2);
  ASSERT_TRUE(engine_->Flush().ok());
  Put(128);
  capacity_ = used + 8 * kMebibyte;
  EXPECT_TRUE(engine_->Flush().ok());
  EXPECT_EQ(RowsOf(*engine_), live_);
}

// The compaction will run out of space, and until then its files cannot be rewritten.
TEST_F(FullDiskTest, ErasedRowsMakeRoomForAFlushIfTheDiskFillsDuringACompaction) {
  AddTables(5);
  const std::uint64_t used = Used();
  EraseOneIn(2);
  pause_above_ = used + kMebibyte;
  ASSERT_TRUE(engine_->Flush().ok());
  while (!paused_) std::this_thread::yield();
  Put(128);
  capacity_ = used + 8 * kMebibyte;
  EXPECT_FALSE(engine_->TryFlush().ok());
  paused_ = false;
  EXPECT_EQ(engine_->Flush(), OkStatus());
  EXPECT_EQ(RowsOf(*engine_), live_);
}

TEST_F(FullDiskTest, TheReserveIsReleasedOnAFullDiskAndRefilledLater) {
  LeaveFree(600);
  Reopen(/*keeps_reserve=*/true);
  EXPECT_EQ(Used() / kMebibyte, 57U);
  LeaveFree(20);
  Reopen(/*keeps_reserve=*/true);
  EXPECT_EQ(Used() / kMebibyte, 17U);
  LeaveFree(0);
  Reopen(/*keeps_reserve=*/true);
  EXPECT_EQ(Used() / kMebibyte, 1U);
  LeaveFree(200);
  Reopen(/*keeps_reserve=*/true);
  EXPECT_EQ(Used() / kMebibyte, 17U);
}

}  // namespace
}  // namespace coppice::mvcc
