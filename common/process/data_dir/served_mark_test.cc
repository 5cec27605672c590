#include "common/process/data_dir/served_mark.h"

#include <gtest/gtest.h>

#include "common/io/disk/replace_file.h"
#include "common/io/testing/memory_disk.h"
#include "common/process/data_dir/store_place.h"

namespace coppice::process {
namespace {

class ServedMarkTest : public testing::Test {
 protected:
  ServedMarkTest() {
    EXPECT_TRUE(disk.CreateDirectories("data/store").ok());
    mark.Set({Index(7), Term(2)});
  }
  void OpenStore() { EXPECT_TRUE(io::ReplaceFile(disk, "data/store/OPTIONS-9", "").ok()); }
  Index Recovered() {
    ServedMark next(disk, "data");
    next.Load();
    return next.recovered().index;
  }

  io::MemoryDisk disk;
  ServedMark mark{disk, "data"};
};

TEST_F(ServedMarkTest, NeedsNeitherSyncNorSpace) {
  disk.SetCapacity(disk.UsedBytes());
  mark.Set({Index(8), Term(2)});
  EXPECT_EQ(Recovered(), Index(8));
  EXPECT_EQ(disk.Count(io::MemoryDisk::Operation::kSync), 0U);
}

TEST_F(ServedMarkTest, SurvivesACrashDuringRecovery) {
  ServedMark next(disk, "data");
  next.Load();
  OpenStore();
  next.Bind();
  next.Set({Index(3), Term(1)});
  EXPECT_EQ(Recovered(), Index(7));
  next.Forget();
  next.Set({Index(4), Term(1)});
  EXPECT_EQ(Recovered(), Index(4));
}

TEST_F(ServedMarkTest, IsVoidAfterAnOlderReleaseHasOpenedTheStore) {
  OpenStore();
  EXPECT_EQ(Recovered(), Index(0));
}

TEST_F(ServedMarkTest, IsVoidForAnotherStoreUntilItIsBound) {
  ASSERT_TRUE(StorePlace::Load(disk, "data")->Move(disk, Index(0)).ok());
  EXPECT_EQ(Recovered(), Index(0));
  mark.Bind();
  EXPECT_EQ(Recovered(), Index(7));
}

TEST_F(ServedMarkTest, IsVoidIfTorn) {
  ASSERT_TRUE(disk.FlipBit("data/served.mark", 9, 0).ok());
  EXPECT_EQ(Recovered(), Index(0));
  ASSERT_TRUE(io::ReplaceFile(disk, "data/served.mark", "short").ok());
  EXPECT_EQ(Recovered(), Index(0));
}

TEST_F(ServedMarkTest, AFailedWriteIsRepeated) {
  disk.FailNth(io::MemoryDisk::Operation::kWrite, 1, MakeStatus(StatusCode::kInternal, "EIO"));
  mark.Set({Index(8), Term(2)});
  mark.Set({Index(8), Term(2)});
  EXPECT_EQ(Recovered(), Index(8));
}

}  // namespace
}  // namespace coppice::process
