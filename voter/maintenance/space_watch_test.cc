#include "voter/maintenance/space_watch.h"

#include <gtest/gtest.h>

#include <memory>
#include <string>

#include "common/io/testing/memory_disk.h"
#include "common/mvcc/memory_engine.h"

namespace coppice::voter {
namespace {

class SpaceWatchTest : public testing::Test {
 protected:
  void Put(std::size_t key_bytes, std::size_t value_bytes) {
    const mvcc::PutOp op{.key = std::string(key_bytes, 'k'),
                         .value = std::string(value_bytes, 'v')};
    const std::vector<EntryPtr> entries{
        Entry::Make(Term(1), ++index_, RecordKind::kCommand, mvcc::EncodeCommand(op))};
    mvcc::ApplyOutput out;
    ASSERT_TRUE(store_->Apply({.entries = entries}, out).ok());
  }
  SpaceWatch::State Follow(Time now) { return watch_.Step(now, Term(), false); }

  const MemoryPlan memory_{.store_bytes = 100'000};
  std::unique_ptr<mvcc::Store> store_ =
      *mvcc::Store::Open(std::make_unique<mvcc::MemoryEngine>(), {.memory = memory_});
  io::MemoryDisk disk_;
  SpaceWatch watch_{{NodeId(1), "d", 10'000, memory_}, disk_, *store_};
  Index index_;
};

TEST_F(SpaceWatchTest, AFollowerConfirmsThatItsValuesExceedTheQuota) {
  store_->PublishFresh(kSecond);
  Follow(kSecond);
  Put(1, 11'000);
  EXPECT_FALSE(Follow(2 * kSecond).over_quota);
  store_->PublishFresh(3 * kSecond);
  EXPECT_TRUE(Follow(3 * kSecond).over_quota);
}

TEST_F(SpaceWatchTest, OnlyALeaderThatHasCaughtUpCountsHistory) {
  for (int i = 0; i < 5; ++i) Put(1, 9'000);
  ASSERT_TRUE(store_->upkeep().Flush().ok());
  store_->PublishFresh(kSecond);
  EXPECT_FALSE(Follow(kSecond).over_quota);
  EXPECT_FALSE(watch_.Step(2 * kSecond, Term(2), false).over_quota);
  EXPECT_FALSE(watch_.Step(3 * kSecond, Term(1), false).over_quota);
  Put(2, 1);
  EXPECT_TRUE(watch_.Step(4 * kSecond, Term(1), false).over_quota);
}

TEST_F(SpaceWatchTest, OnlyANewWriteRaisesTheQuotaAlarmAgain) {
  Put(1, 11'000);
  EXPECT_FALSE(watch_.Step(kSecond, Term(1), false).over_quota);
  Put(2, 1);
  EXPECT_TRUE(watch_.Step(2 * kSecond, Term(1), false).over_quota);
  Put(3, 1);
  watch_.ForgetWrites();
  EXPECT_FALSE(watch_.Step(3 * kSecond, Term(1), false).over_quota);
  Put(3, 1);  // an overwrite adds only history
  EXPECT_TRUE(watch_.Step(4 * kSecond, Term(1), false).over_quota);
}

TEST_F(SpaceWatchTest, AMemoryShortageDoesNotWaitForTheTimer) {
  store_->PublishFresh(kSecond);
  EXPECT_FALSE(Follow(kSecond).short_of_memory);
  Put(100'000, 0);
  EXPECT_TRUE(Follow(kSecond + 1).short_of_memory);
}

TEST_F(SpaceWatchTest, AShortageInABacklogCountsOnlyIfItStopsApply) {
  Put(100'000, 0);
  EXPECT_FALSE(Follow(kSecond).short_of_memory);
  EXPECT_TRUE(watch_.Step(kSecond, Term(), true).short_of_memory);
}

TEST_F(SpaceWatchTest, TheDiskMustHoldADeleteThatMemoryCannot) {
  ASSERT_TRUE(disk_.CreateDirectories("d/member/store").ok());
  disk_.SetCapacity((32U << 20) + 50'000);
  EXPECT_FALSE(Follow(kSecond).short_of_disk);
  Put(60'000, 0);
  ASSERT_TRUE(store_->upkeep().Flush().ok());
  EXPECT_TRUE(Follow(2 * kSecond).short_of_disk);
}

TEST_F(SpaceWatchTest, LargeWritesDoNotWaitForTheTimer) {
  store_->PublishFresh(kSecond);
  ASSERT_TRUE(disk_.CreateDirectories("d/member/store").ok());
  disk_.SetCapacity(1U << 30);
  EXPECT_FALSE(Follow(kSecond).low_on_disk);
  disk_.SetCapacity(60U << 20);
  Put(1, 1U << 20);
  EXPECT_FALSE(Follow(kSecond + 1).low_on_disk);
  Put(1, 1U << 20);
  EXPECT_TRUE(Follow(kSecond + 2).low_on_disk);
}

TEST_F(SpaceWatchTest, WatchesTheStoreThatASnapshotInstalled) {
  disk_.SetCapacity(1000);
  ASSERT_TRUE(disk_.CreateDirectories("d/member").ok());
  EXPECT_FALSE(Follow(kSecond).short_of_disk);
  ASSERT_TRUE(disk_.CreateDirectories("d/member/store-3").ok());
  EXPECT_TRUE(Follow(2 * kSecond).short_of_disk);
  disk_.SetCapacity(1U << 30);
  EXPECT_FALSE(Follow(3 * kSecond).short_of_disk);
}

}  // namespace
}  // namespace coppice::voter
