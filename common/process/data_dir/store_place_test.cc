#include "common/process/data_dir/store_place.h"

#include <gtest/gtest.h>

#include "common/io/testing/memory_disk.h"
#include "common/process/data_dir/data_dir.h"

namespace coppice::process {
namespace {

struct StorePlaceTest : testing::Test {
  StorePlaceTest() { EXPECT_TRUE(disk.CreateDirectories("data").ok()); }
  StorePlace Load() { return StorePlace::Load(disk, "data").value(); }
  io::MemoryDisk disk;
};

TEST_F(StorePlaceTest, AStoreMovesAndStaysWhereItMoved) {
  StorePlace place = Load();
  EXPECT_EQ(place.path(), "data/store");
  EXPECT_EQ(place.old_path(), "");
  EXPECT_EQ(place.taken_at(), Index(0));
  ASSERT_TRUE(place.Move(disk, Index(70)).ok());
  for (const StorePlace& now : {place, Load()}) {
    EXPECT_EQ(now.path(), "data/store-1");
    EXPECT_EQ(now.old_path(), "data/store");
    EXPECT_EQ(now.next_path(), "data/store-2");
    EXPECT_EQ(now.taken_at(), Index(70));
  }
}

TEST_F(StorePlaceTest, ACrashLeavesOneOfBoth) {
  using Operation = io::MemoryDisk::Operation;
  for (const auto operation : {Operation::kOpen, Operation::kWrite, Operation::kSync,
                               Operation::kRename, Operation::kSyncDirectory}) {
    StorePlace place = Load();
    const std::string before = place.path();
    const std::string after = place.next_path();
    disk.FailNth(operation, 1, MakeStatus(StatusCode::kInternal, "the disk is broken"));
    EXPECT_FALSE(place.Move(disk, Index(7)).ok());
    EXPECT_EQ(place.path(), before);
    Rng rng(1);
    disk.Crash(rng);
    const std::string now = Load().path();
    EXPECT_TRUE(now == before || now == after) << now;
  }
}

// A process that died had moved the store, and the next one removes the old one.
TEST_F(StorePlaceTest, WhereAStartHasFoundTheStoreItStaysAfterAPowerCut) {
  for (std::uint64_t seed = 1; seed <= 10; ++seed) {
    StorePlace place = Load();
    const std::string next = place.next_path();
    disk.FailNth(io::MemoryDisk::Operation::kSyncDirectory, 1,
                 MakeStatus(StatusCode::kResourceExhausted, "no space for a name"));
    EXPECT_EQ(place.Move(disk, Index(7)).code(), StatusCode::kInternal);
    ASSERT_TRUE(CreateDataDirectory(disk, "data").ok());
    EXPECT_EQ(Load().path(), next);
    Rng rng(seed);
    disk.Crash(rng);
    EXPECT_EQ(Load().path(), next);
  }
}

TEST_F(StorePlaceTest, OnlyWhatIsInTheWayOfTheNextStoreEndsAStart) {
  StorePlace place = Load();
  ASSERT_TRUE(place.Move(disk, Index(7)).ok());
  std::string stays;
  Storage storage;
  storage.remove_engine = [&stays](const std::string& path) {
    return path == stays ? MakeStatus(StatusCode::kInternal, "busy") : OkStatus();
  };
  EXPECT_TRUE(RemoveOtherStores(storage, place).ok());
  stays = place.old_path();
  EXPECT_TRUE(RemoveOtherStores(storage, place).ok());
  stays = place.next_path();
  EXPECT_FALSE(RemoveOtherStores(storage, place).ok());
}

TEST_F(StorePlaceTest, DamageIsNamed) {
  StorePlace place = Load();
  ASSERT_TRUE(place.Move(disk, Index(7)).ok());
  ASSERT_TRUE(disk.FlipBit("data/store.place", 9, 1).ok());
  const auto loaded = StorePlace::Load(disk, "data");
  EXPECT_EQ(loaded.status().code(), StatusCode::kDataLoss);
  EXPECT_NE(MessageOf(loaded.status()).find("data/store.place"), std::string::npos);
}

}  // namespace
}  // namespace coppice::process
