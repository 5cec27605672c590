#include "common/mvcc/rocksdb/merges.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <numeric>
#include <vector>

#include "common/base/rng.h"

namespace coppice::mvcc {
namespace {

constexpr std::uint64_t kKiB = 1024;
constexpr std::uint64_t kMiB = 1024 * kKiB;

std::vector<TableFile> Tables(std::initializer_list<std::uint64_t> sizes) {
  std::vector<TableFile> tables;
  for (const std::uint64_t size : sizes) tables.push_back({size});
  return tables;
}

std::pair<std::size_t, std::size_t> Chosen(const std::vector<TableFile>& tables) {
  const TableRun run = ChooseMerge(tables);
  return {run.begin, run.end};
}

// A level whose flushes append a table each, and which merges until nothing is left to merge.
class Level {
 public:
  void Flush(std::uint64_t bytes) {
    tables_.push_back({bytes});
    added_ += bytes;
    Merge();
  }
  void Merge() {
    for (TableRun run = ChooseMerge(tables_); !run.empty(); run = ChooseMerge(tables_)) {
      const auto begin = tables_.begin() + static_cast<std::ptrdiff_t>(run.begin);
      const auto end = tables_.begin() + static_cast<std::ptrdiff_t>(run.end);
      const std::uint64_t sum =
          std::accumulate(begin, end, std::uint64_t{0},
                          [](std::uint64_t bytes, const TableFile& t) { return bytes + t.bytes; });
      written_ += sum;
      *begin = {sum};
      tables_.erase(begin + 1, end);
    }
  }
  std::vector<TableFile>& tables() { return tables_; }
  double rewrites() const { return static_cast<double>(written_) / static_cast<double>(added_); }

 private:
  std::vector<TableFile> tables_;
  std::uint64_t added_ = 0;
  std::uint64_t written_ = 0;
};

TEST(Merges, EightOfASizeAreWorthOne) {
  EXPECT_TRUE(ChooseMerge(Tables({9, 9, 9, 9, 9, 9, 9})).empty());
  EXPECT_EQ(Chosen(Tables({9, 9, 9, 9, 9, 9, 9, 9})), std::pair(0UL, 8UL));
}

TEST(Merges, ALargeNeighbourStaysOut) {
  EXPECT_EQ(Chosen(Tables({kMiB, 9, 9, 9, 9, 9, 9, 9, 9})), std::pair(1UL, 9UL));
}

TEST(Merges, WhatIsFullIsNeverMerged) {
  EXPECT_TRUE(ChooseMerge(std::vector<TableFile>(100, {kFullTableBytes})).empty());
  EXPECT_EQ(Chosen(Tables({kFullTableBytes - 1, 1, kFullTableBytes})), std::pair(0UL, 2UL));
}

TEST(Merges, WhatACompactionReadsIsLeftToIt) {
  std::vector<TableFile> tables(15, {kKiB});
  tables[7].busy = true;
  EXPECT_TRUE(ChooseMerge(tables).empty());
  tables.push_back({kKiB});
  EXPECT_EQ(Chosen(tables), std::pair(8UL, 16UL));
}

// A month at one flush each 30 s.
TEST(Merges, TablesFollowTheDataAndNotTheNumberOfFlushes) {
  Level level;
  std::size_t most = 0;
  std::uint64_t bytes = 0;
  for (int flush = 0; flush < 86'400; ++flush) {
    level.Flush(20 * kKiB);
    bytes += 20 * kKiB;
    most = std::max(most, level.tables().size() - bytes / kFullTableBytes);
  }
  EXPECT_LE(most, 40U);
  EXPECT_LT(level.rewrites(), 5);
}

TEST(Merges, FlushesOfAnySizeLeaveFewTables) {
  for (std::uint64_t seed = 1; seed <= 20; ++seed) {
    SCOPED_TRACE(seed);
    Rng rng(seed);
    Level level;
    std::uint64_t bytes = 0;
    for (int flush = 0; flush < 5'000; ++flush) {
      const std::uint64_t size = kKiB << rng.Below(12);
      level.Flush(size);
      bytes += size;
    }
    EXPECT_LE(level.tables().size(), 2 * (bytes / kFullTableBytes) + 60);
    EXPECT_LT(level.rewrites(), 5);
  }
}

TEST(Merges, TinyTablesAreMergedOnceALargerOneFollows) {
  EXPECT_TRUE(ChooseMerge(Tables({kMiB, 9, 90, 9})).empty());
  EXPECT_EQ(Chosen(Tables({kMiB, 9, 90, 9, kMiB})), std::pair(1UL, 4UL));
  EXPECT_EQ(Chosen(Tables({9, 9, kFullTableBytes})), std::pair(0UL, 2UL));
  EXPECT_TRUE(ChooseMerge(Tables({kMiB, kMiB, kFullTableBytes})).empty());
}

// Each pause leaves too few tables for a merge among themselves.
TEST(Merges, PausesBetweenBurstsLeaveFewTables) {
  Level level;
  std::size_t most = 0;
  for (int flush = 1; flush <= 2'000; ++flush) {
    level.Flush(flush % 49 == 0 ? 512 * kKiB : flush % 7 == 0 ? 16 * kKiB : kKiB);
    most = std::max(most, level.tables().size());
  }
  EXPECT_LE(most, 35U);
  EXPECT_LT(level.rewrites(), 3);
}

// What an earlier release left: it never merged any.
TEST(Merges, AnOldStoreIsMergedInLargeSteps) {
  Level level;
  level.tables().assign(20'000, {20 * kKiB});
  const TableRun first = ChooseMerge(level.tables());
  EXPECT_GT(first.end - first.begin, 1'000U);
  level.Merge();
  EXPECT_LE(level.tables().size(), 20'000 * 20 * kKiB / kFullTableBytes + 20);
}

}  // namespace
}  // namespace coppice::mvcc
