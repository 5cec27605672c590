// wal_crash_test.cc shows that no crash makes the mark refuse an intact log.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "voter/wal/format.h"
#include "voter/wal/wal_test_log.h"

namespace coppice::wal {
namespace {

// Two synced segments. The second has entries 2 to 21, in records of 100 bytes.
struct WalSyncMark : testing::Test {
  static constexpr std::uint64_t kHeaderEnd = 72;
  static constexpr std::uint64_t kEnd = kHeaderEnd + 2000;

  WalSyncMark() {
    EXPECT_TRUE(log.Open(disk).ok());
    EXPECT_TRUE(log.Save(1, 1, 1, 3900).ok());
    EXPECT_TRUE(log.Save(1, 2, 20, 68).ok());
  }
  std::unique_ptr<io::File> Last() { return disk.Open(last, io::Disk::Mode::kMustExist).value(); }
  void ExpectRefusal(const std::string& reason) {
    const auto before = disk.Image();
    const Status status = log.Open(disk);
    EXPECT_EQ(status.code(), StatusCode::kDataLoss);
    EXPECT_THAT(std::string(MessageOf(status)), testing::HasSubstr(reason));
    EXPECT_TRUE(disk.Image() == before);
  }

  const std::string last = "/wal/" + SegmentFileName(2, Index(2));
  const std::string mark = "/wal/" + std::string(kSyncMarkName);
  io::MemoryDisk disk;
  TestLog log;
};

TEST_F(WalSyncMark, AZeroedSectorIsRefusedUntilTheMarkIsRemoved) {
  ASSERT_TRUE(Last()->WriteAt(kSectorBytes, std::string(kSectorBytes, '\0')).ok());
  ExpectRefusal("remove " + mark);
  ASSERT_TRUE(disk.Remove(mark).ok());
  ASSERT_TRUE(log.Open(disk).ok());
  EXPECT_EQ(log.recovered.last_index, Index(5));
}

TEST_F(WalSyncMark, ATruncationAtAnyByteIsRefused) {
  for (std::uint64_t size = kEnd - 1; size >= kHeaderEnd && !HasFailure(); --size) {
    ASSERT_TRUE(Last()->Truncate(size).ok());
    ExpectRefusal("synced up to offset 2072");
  }
}

TEST_F(WalSyncMark, AMissingLastSegmentIsRefused) {
  ASSERT_TRUE(disk.Remove(last).ok());
  ExpectRefusal("segment number 2 was synced and is missing");
}

TEST_F(WalSyncMark, AnUnsyncedWriteMayLoseItsFirstSectorAndKeepTheRest) {
  ASSERT_TRUE(log.Append(1, 22, 15, 68).ok());
  ASSERT_TRUE(Last()->WriteAt(kEnd, std::string(kSectorBytes - kEnd % kSectorBytes, '\0')).ok());
  ASSERT_TRUE(log.Open(disk).ok());
  EXPECT_EQ(log.recovered.last_index, Index(21));
  EXPECT_EQ(log.recovered.torn_bytes_cut, 1500U);
}

TEST_F(WalSyncMark, ACorruptMarkIsIgnoredAndRewritten) {
  const std::string intact = disk.Image()[mark];
  for (std::size_t at = 0; at < intact.size(); ++at) {
    ASSERT_TRUE(disk.FlipBit(mark, at, 6).ok());
    ASSERT_TRUE(log.Open(disk).ok());
    ASSERT_EQ(disk.Image()[mark], intact);
  }
}

TEST_F(WalSyncMark, ANewLogDoesNotInheritTheMark) {
  ASSERT_TRUE(disk.Remove(last).ok());
  ASSERT_TRUE(disk.Remove("/wal/" + SegmentFileName(1, Index(1))).ok());
  disk.FailNth(io::MemoryDisk::Operation::kWrite, 2, MakeStatus(StatusCode::kInternal, "EIO"));
  ASSERT_FALSE(log.Open(disk).ok()) << "it fails between the new segment and its mark";
  EXPECT_TRUE(log.Open(disk).ok());
}

TEST_F(WalSyncMark, AFullDiskOnlyPostponesTheMark) {
  ASSERT_TRUE(disk.Remove(mark).ok());
  disk.SetCapacity(disk.UsedBytes());
  ASSERT_TRUE(log.Open(disk).ok());
  disk.SetCapacity(UINT64_MAX);
  ASSERT_TRUE(log.Save(1, 22, 1).ok());
  ASSERT_TRUE(Last()->Truncate(kEnd).ok());
  ExpectRefusal("synced up to offset");
}

}  // namespace
}  // namespace coppice::wal
