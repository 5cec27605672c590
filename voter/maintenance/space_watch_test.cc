#include "voter/maintenance/space_watch.h"

#include <gtest/gtest.h>

#include <memory>
#include <string>

#include "common/io/testing/memory_disk.h"
#include "common/mvcc/memory_engine.h"
#include "common/node/testing/replica_core_fixture.h"

namespace coppice::voter {
namespace {

// Of an engine that compresses so well that nothing is on its disk.
TEST(SpaceWatch, TheQuotaCountsValuesAsTheyAreInMemory) {
  int writes = 0;
  std::size_t largest = 0;
  const auto disk = std::make_shared<mvcc::MemoryDisk>();
  const auto store =
      *mvcc::Store::Open(std::make_unique<node::CountingEngine>(disk, writes, largest), {});
  io::MemoryDisk log;
  SpaceWatch watch({.self = NodeId(1), .data_dir = "d", .quota_bytes = 10'000}, log, *store);
  auto put = [&, index = std::uint64_t{0}](std::size_t bytes) mutable {
    const mvcc::PutOp op{.key = std::to_string(index), .value = std::string(bytes, '0')};
    const std::vector<EntryPtr> entries{
        Entry::Make(Term(1), Index(++index), RecordKind::kCommand, mvcc::EncodeCommand(op))};
    mvcc::ApplyOutput out;
    ASSERT_TRUE(store->Apply({.entries = entries}, out).ok());
  };
  put(9'000);
  EXPECT_FALSE(watch.Step(kSecond, true));
  put(2'000);
  EXPECT_FALSE(watch.Step(2 * kSecond, false)) << "nobody can raise it";
  EXPECT_TRUE(watch.Step(3 * kSecond, true));
}

TEST(SpaceWatch, AMemoryShortageDoesNotWaitForTheTimer) {
  mvcc::StoreOptions options;
  options.memory.store_bytes = 100'000;
  const auto store = *mvcc::Store::Open(std::make_unique<mvcc::MemoryEngine>(), options);
  io::MemoryDisk disk;
  SpaceWatch watch({.self = NodeId(1), .data_dir = "d", .memory = options.memory}, disk, *store);
  Index index;
  const auto apply = [&](const mvcc::Command& command) {
    const std::vector<EntryPtr> entries{
        Entry::Make(Term(1), ++index, RecordKind::kCommand, mvcc::EncodeCommand(command))};
    mvcc::ApplyOutput out;
    ASSERT_TRUE(store->Apply({.entries = entries}, out).ok());
  };
  store->PublishFresh(kSecond);
  EXPECT_FALSE(watch.Step(kSecond, true));
  apply(mvcc::PutOp{.key = std::string(100'000, 'k')});
  const auto alarm = watch.Step(kSecond + 1, true);
  ASSERT_TRUE(alarm);
  EXPECT_FALSE(watch.Step(kSecond + 2, true)) << "the first request is on its way";
  apply(*alarm);
  EXPECT_FALSE(watch.Step(kSecond + 3, true));
  apply(mvcc::AlarmOp{false, NodeId(1), mvcc::AlarmType::kNoSpace});
  EXPECT_TRUE(watch.Step(kSecond + 4, true)) << "it was disarmed too early";
}

TEST(SpaceWatch, AShortageInABacklogCountsOnlyIfItOutlastsTheBacklog) {
  mvcc::StoreOptions options;
  options.memory.store_bytes = 100'000;
  const auto store = *mvcc::Store::Open(std::make_unique<mvcc::MemoryEngine>(), options);
  io::MemoryDisk disk;
  SpaceWatch watch({.self = NodeId(1), .data_dir = "d", .memory = options.memory}, disk, *store);
  const std::string put = mvcc::EncodeCommand(mvcc::PutOp{.key = std::string(100'000, 'k')});
  const std::vector<EntryPtr> entries{Entry::Make(Term(1), Index(1), RecordKind::kCommand, put)};
  mvcc::ApplyOutput out;
  ASSERT_TRUE(store->Apply({.entries = entries}, out).ok());
  EXPECT_FALSE(watch.Step(100 * kSecond, true)) << "no round has completed";
  store->PublishFresh(90 * kSecond);
  EXPECT_FALSE(watch.Step(110 * kSecond, true)) << "the state may be older than the shortage";
  store->PublishFresh(100 * kSecond);
  EXPECT_FALSE(watch.Step(112 * kSecond, true)) << "a compaction may still be freeing memory";
  EXPECT_TRUE(watch.Step(113 * kSecond, true)) << "though it is still behind";
}

// Each voter for itself; again after it was cleared, and rarely while the store takes nothing.
TEST(SpaceWatch, IsAboutThisVoterUntilItsStoreHasTheAlarm) {
  const auto store = *mvcc::Store::Open(std::make_unique<mvcc::MemoryEngine>(), {});
  io::MemoryDisk disk;
  ASSERT_TRUE(disk.CreateDirectories("d/member/wal").ok());
  disk.SetCapacity(1000);
  SpaceWatch watch({.self = NodeId(2), .data_dir = "d"}, disk, *store);
  Index index;
  const auto apply = [&](const mvcc::AlarmOp& alarm) {
    const std::vector<EntryPtr> entries{
        Entry::Make(Term(1), ++index, RecordKind::kCommand, mvcc::EncodeCommand(alarm))};
    mvcc::ApplyOutput out;
    ASSERT_TRUE(store->Apply({.entries = entries}, out).ok());
  };
  apply({true, NodeId(1), mvcc::AlarmType::kNoSpace});
  const auto said = watch.Step(kSecond, true);
  ASSERT_TRUE(said);
  EXPECT_EQ(said->member, NodeId(2));
  int more = 0;
  for (Time now = 2 * kSecond; now < 60 * kSecond; now += kSecond) {
    more += watch.Step(now, true) ? 1 : 0;
  }
  EXPECT_EQ(more, 5);
  apply(*said);
  EXPECT_FALSE(watch.Step(100 * kSecond, true));
  apply({false, NodeId(2), mvcc::AlarmType::kNoSpace});
  EXPECT_TRUE(watch.Step(101 * kSecond, true));
}

TEST(SpaceWatch, WatchesTheStoreThatASnapshotInstalled) {
  const auto store = *mvcc::Store::Open(std::make_unique<mvcc::MemoryEngine>(), {});
  io::MemoryDisk disk;
  disk.SetCapacity(1000);
  ASSERT_TRUE(disk.CreateDirectories("d/member").ok());
  SpaceWatch watch({.self = NodeId(1), .data_dir = "d"}, disk, *store);
  EXPECT_FALSE(watch.Step(kSecond, true));
  ASSERT_TRUE(disk.CreateDirectories("d/member/store-3").ok());
  EXPECT_TRUE(watch.Step(2 * kSecond, true));
}

}  // namespace
}  // namespace coppice::voter
