#include <gtest/gtest.h>

#include <atomic>
#include <filesystem>
#include <fstream>
#include <string>
#include <thread>
#include <vector>

#include "common/mvcc/rocksdb/rocksdb_engine.h"
#include "common/mvcc/testing/harness.h"

namespace coppice::mvcc {
namespace {

class RocksDbCheckpointTest : public ::testing::Test {
 protected:
  RocksDbCheckpointTest() {
    while (applied_ < 100) Write();
  }

  void Write() {
    ++applied_;
    const std::vector<KvEngine::Write> batch = {
        {KvEngine::Family::kRev, std::to_string(applied_), std::string(1000, 'v')},
        {KvEngine::Family::kMeta, std::string(kMetaApplied),
         EncodeApplied({Index(applied_), Term(1)})}};
    if (!engine_->Apply(batch).ok()) --applied_;
  }
  void RewriteTables() {
    Write();
    ASSERT_TRUE(engine_->Flush().ok());
    ASSERT_TRUE(engine_->Defragment().ok());
  }
  std::uint64_t RowsInCopy(const Checkpoint& checkpoint) {
    std::filesystem::remove_all(copy_);
    testing::SaveCheckpoint(checkpoint, copy_);
    const auto opened = OpenRocksDb(copy_).value();
    EXPECT_TRUE(opened->VerifyChecksums().ok());
    std::uint64_t rows = 0;
    EXPECT_TRUE(
        opened->Scan(KvEngine::Family::kRev, "", "", [&](auto, auto) { return ++rows > 0; }).ok());
    return rows;
  }

  testing::RocksDbPlace place_;
  const std::string path_ = place_.NewPath() + "-source";
  const std::string copy_ = place_.NewPath();
  std::atomic<std::uint64_t> free_bytes_{1U << 30};
  std::unique_ptr<KvEngine> engine_ =
      OpenRocksDb(path_, {.compression = Compression::kNone,
                          .free_space = [this] { return free_bytes_.load(); }})
          .value();
  std::uint64_t applied_ = 0;
};

TEST_F(RocksDbCheckpointTest, ItOutlastsCompactionsAndHasNoFileOfTheNodeItself) {
  auto checkpoint = engine_->TakeCheckpoint().value();
  RewriteTables();
  EXPECT_EQ(RowsInCopy(*checkpoint), 100U);
  for (const auto& [name, size] : checkpoint->files()) {
    EXPECT_TRUE(name.ends_with(".sst") || name.starts_with("MANIFEST-") || name == "CURRENT");
  }
  checkpoint = nullptr;
  EXPECT_FALSE(std::filesystem::exists(path_ + "/sending"));
}

TEST_F(RocksDbCheckpointTest, ItsMarkMatchesItsRowsBesideWritesAndFlushes) {
  const std::jthread writer([this](const std::stop_token& stop) {
    while (!stop.stop_requested()) {
      Write();
      EXPECT_TRUE(engine_->Flush().ok());
    }
  });
  for (int i = 0; i < 10; ++i) {
    const auto checkpoint = engine_->TakeCheckpoint().value();
    EXPECT_EQ(RowsInCopy(*checkpoint), checkpoint->mark().applied.value());
  }
}

TEST_F(RocksDbCheckpointTest, OnlyObsoleteTablesHoldSpaceThatAFullDiskNeeds) {
  const auto checkpoint = engine_->TakeCheckpoint().value();
  free_bytes_ = 200U << 20;
  EXPECT_FALSE(checkpoint->HoldsNeededSpace());
  EXPECT_EQ(engine_->TakeCheckpoint().status().code(), StatusCode::kResourceExhausted);
  free_bytes_ = 1U << 30;
  RewriteTables();
  engine_ = nullptr;  // waits until the obsolete tables are deleted
  EXPECT_FALSE(checkpoint->HoldsNeededSpace());
  free_bytes_ = 200U << 20;
  EXPECT_TRUE(checkpoint->HoldsNeededSpace());
  for (std::size_t i = 0; i < checkpoint->files().size(); ++i) checkpoint->Release(i);
  EXPECT_FALSE(checkpoint->HoldsNeededSpace());
}

TEST_F(RocksDbCheckpointTest, OpeningRemovesTheLinksThatACrashLeft) {
  const auto checkpoint = engine_->TakeCheckpoint().value();
  engine_ = nullptr;
  ASSERT_TRUE(std::filesystem::exists(path_ + "/sending"));
  ASSERT_TRUE(OpenRocksDb(path_).ok());
  EXPECT_FALSE(std::filesystem::exists(path_ + "/sending"));
}

TEST_F(RocksDbCheckpointTest, DamageInAnyOfItsTablesIsFound) {
  const auto checkpoint = engine_->TakeCheckpoint().value();
  int tables = 0;
  for (std::size_t file = 0; file < checkpoint->files().size(); ++file) {
    const auto& [name, size] = checkpoint->files()[file];
    EXPECT_EQ(checkpoint->Verify(file), OkStatus());
    if (!name.ends_with(".sst")) continue;
    std::fstream(path_ + "/" + name).seekp(4).write("bad disk", 8);
    EXPECT_EQ(checkpoint->Verify(file).code(), StatusCode::kDataLoss);
    ++tables;
  }
  EXPECT_GE(tables, 2);
}

TEST_F(RocksDbCheckpointTest, DamageInACopyIsFound) {
  const auto checkpoint = engine_->TakeCheckpoint().value();
  testing::SaveCheckpoint(*checkpoint, copy_);
  for (const auto& [name, size] : checkpoint->files()) {
    if (size > 50'000) std::fstream(copy_ + "/" + name).seekp(50'000).put('?');
  }
  EXPECT_EQ(OpenRocksDb(copy_).value()->VerifyChecksums().code(), StatusCode::kDataLoss);
}

}  // namespace
}  // namespace coppice::mvcc
