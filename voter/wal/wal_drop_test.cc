// A log that loses its oldest entries, and one that a snapshot replaces.
#include <gtest/gtest.h>

#include "common/io/testing/memory_disk.h"
#include "voter/wal/wal.h"
#include "voter/wal/wal_test_log.h"

namespace coppice::wal {
namespace {

using io::MemoryDisk;

// Segments of about ten entries.
struct WalDrop : testing::Test {
  WalDrop() {
    log.options.segment_bytes = 1100;
    log.options.first_zeros_bytes = 700;
    log.options.zeros_step_bytes = 200;
    EXPECT_TRUE(log.Open(disk).ok());
    const HardState voted{Term(1), NodeId(7), Index(0)};
    for (std::uint64_t i = 1; i <= 50; ++i) {
      EXPECT_TRUE(log.Save(1, i, 1, 50, i == 1 ? std::optional(voted) : std::nullopt).ok());
    }
    EXPECT_TRUE(log.wal->Sync().ok());
  }
  std::size_t Drop(std::uint64_t through, std::uint64_t bytes_kept = 0) {
    std::vector<std::string> files = log.wal->DropThrough(Index(through), bytes_kept);
    const std::size_t count = files.size();
    EXPECT_TRUE(log.wal->Remove(files).ok());
    return count;
  }
  std::string Entries() {
    std::vector<EntryPtr> entries;
    EXPECT_TRUE(log.wal->Read(log.wal->first_index(), Index(1000), 1U << 20, entries).ok());
    return Show(entries);
  }

  MemoryDisk disk;
  TestLog log;
};

TEST_F(WalDrop, WhatIsNotNeededGoesByWholeSegments) {
  EXPECT_EQ(Drop(3), 0U) << "the first segment has more";
  EXPECT_GE(Drop(30), 1U);
  const Index first = log.wal->first_index();
  EXPECT_GT(first, Index(1));
  EXPECT_LE(first, Index(31));
  std::vector<EntryPtr> none;
  EXPECT_EQ(log.wal->Read(Index(1), Index(5), 1000, none).code(), StatusCode::kNotFound);
  const std::string entries = Entries();
  EXPECT_TRUE(entries.ends_with("1:50"));

  ASSERT_TRUE(log.Open(disk).ok());
  EXPECT_EQ(log.recovered.first_index, first);
  EXPECT_EQ(log.recovered.hard_state.vote, NodeId(7)) << "each segment begins with it";
  EXPECT_EQ(Show(log.replayed), entries);
  ASSERT_TRUE(log.Append(2, 51, 1).ok());
}

TEST_F(WalDrop, SegmentsCanBeDroppedAfterAFullDiskRefusedANewOne) {
  disk.SetCapacity(disk.UsedBytes() + 800);
  ASSERT_EQ(log.Append(1, 51, 1, 2000).code(), StatusCode::kResourceExhausted);
  EXPECT_GE(Drop(50), 2U);
  EXPECT_TRUE(log.Save(1, 51, 1, 2000).ok());
}

TEST_F(WalDrop, SoManyBytesStay) {
  const std::uint64_t bytes = log.wal->bytes();
  EXPECT_EQ(Drop(50, bytes), 0U);
  EXPECT_EQ(Drop(50, bytes - 1), 0U);
  EXPECT_GE(Drop(50, bytes / 2), 1U);
  EXPECT_GE(log.wal->bytes(), bytes / 2);
  Drop(50);
  EXPECT_GT(log.wal->last_index(), log.wal->first_index()) << "the last segment stays";
}

// The oldest segment that is left had rewritten entries of those before it.
TEST_F(WalDrop, RewrittenEntriesAreFoundWhereTheyAre) {
  for (std::uint64_t i = 12; i <= 60; ++i) ASSERT_TRUE(log.Save(2, i, 1).ok());
  EXPECT_GE(Drop(11), 1U);
  EXPECT_EQ(log.wal->first_index(), Index(12));
  EXPECT_EQ(Drop(11), 0U);
  const std::string entries = Entries();
  ASSERT_TRUE(log.Open(disk).ok());
  EXPECT_EQ(log.recovered.first_index, Index(12));
  EXPECT_EQ(Show(log.replayed), entries);
}

// So many entries were rewritten that a whole segment has none of the log's, but is still there.
TEST_F(WalDrop, ASegmentInBetweenMayHaveNoEntryThatCounts) {
  for (std::uint64_t i = 12; i <= 20; ++i) ASSERT_TRUE(log.Save(2, i, 1).ok());
  ASSERT_TRUE(log.wal->Sync().ok());
  EXPECT_EQ(Drop(11, log.wal->bytes() / 2), 2U);
  const std::string entries = Entries();
  EXPECT_TRUE(entries.starts_with("2:12")) << entries;
  ASSERT_TRUE(log.Open(disk).ok());
  EXPECT_EQ(log.recovered.first_index, Index(12));
  EXPECT_EQ(Show(log.replayed), entries);
}

TEST_F(WalDrop, ASnapshotReplacesAllEntriesAndNoPromise) {
  ASSERT_TRUE(log.wal->Restart(Index(200)).ok());
  EXPECT_EQ(log.wal->first_index(), Index(201));
  EXPECT_EQ(log.wal->last_index(), Index(200));
  EXPECT_FALSE(log.Append(3, 51, 1).ok());
  ASSERT_TRUE(log.Append(3, 201, 2).ok());
  ASSERT_TRUE(log.wal->Sync().ok());
  ASSERT_TRUE(log.Open(disk).ok());
  EXPECT_EQ(log.recovered.first_index, Index(201));
  EXPECT_EQ(log.recovered.hard_state.vote, NodeId(7));
  EXPECT_EQ(Show(log.replayed), "3:201 3:202");
}

// At each operation of the disk: all that was there, or nothing of it.
TEST_F(WalDrop, ACrashWhileASnapshotReplacesTheLogLeavesOneOfBoth) {
  for (std::uint64_t n = 1;; ++n) {
    MemoryDisk crashed;
    TestLog other;
    other.options = log.options;
    ASSERT_TRUE(other.Open(crashed).ok());
    for (std::uint64_t i = 1; i <= 50; ++i) ASSERT_TRUE(other.Save(1, i, 1).ok());
    ASSERT_TRUE(other.wal->Sync().ok());
    for (const auto operation :
         {MemoryDisk::Operation::kSyncDirectory, MemoryDisk::Operation::kRemove}) {
      crashed.FailNth(operation, n, MakeStatus(StatusCode::kInternal, "power is gone"));
    }
    const bool whole = other.wal->Restart(Index(200)).ok();
    Rng rng(n);
    other.wal.reset();
    crashed.ClearFaults();
    crashed.Crash(rng);
    ASSERT_TRUE(other.Open(crashed).ok()) << n;
    EXPECT_TRUE(!whole || other.recovered.first_index == Index(201));
    if (other.recovered.first_index != Index(201)) {
      EXPECT_EQ(other.recovered.first_index, Index(1));
      EXPECT_EQ(other.recovered.last_index, Index(50));
    }
    if (whole) return;
  }
}

}  // namespace
}  // namespace coppice::wal
