#include "common/mvcc/testing/life.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <cstdlib>
#include <filesystem>
#include <string>

namespace coppice::mvcc::testing {
namespace {

// The most that was seen of each; of the disk the least, to which it returns after each merge: how
// late merges are is the machine's affair.
struct Seen {
  std::size_t files = 0;
  std::size_t descriptors = 0;
  std::uint64_t memory_bytes = 0;
  std::uint64_t disk_bytes = UINT64_MAX;

  void See(const LifeSample& sample) {
    files = std::max(files, sample.tables + sample.blobs);
    descriptors = std::max(descriptors, sample.descriptors);
    memory_bytes = std::max(memory_bytes, sample.memory_bytes);
    disk_bytes = std::min(disk_bytes, sample.disk_bytes);
  }
};

// A day at one flush each 30 s. bench/store_life.cc runs months.
TEST(Life, FilesDescriptorsAndMemoryStayFlatHoweverOftenTheStoreIsFlushed) {
  std::string path = ::testing::TempDir() + "coppice-life-XXXXXX";
  ASSERT_NE(mkdtemp(path.data()), nullptr);
  {
    auto life = Life::Begin(path);
    ASSERT_TRUE(life.ok()) << life.status();
    constexpr int kFlushes = 3'000;
    constexpr int kGrown = 1'200;  // there is as much data as there will be
    constexpr int kEvery = 10;
    Seen first;
    Seen rest;
    for (int flush = 1; flush <= kFlushes; ++flush) {
      ASSERT_TRUE((*life)->LiveOn().ok());
      if (flush < kGrown || flush % kEvery != 0) continue;
      (flush <= (kGrown + kFlushes) / 2 ? first : rest).See((*life)->Sample());
    }
    // RocksDB stops writes before it is further behind with its own compactions.
    EXPECT_LE(rest.files, 150U);
    EXPECT_LE(rest.descriptors, 170U);
    EXPECT_LE(rest.memory_bytes, first.memory_bytes + (8U << 20));
    EXPECT_LE(rest.disk_bytes, first.disk_bytes * 3 / 2);
  }
  std::filesystem::remove_all(path);
}

}  // namespace
}  // namespace coppice::mvcc::testing
