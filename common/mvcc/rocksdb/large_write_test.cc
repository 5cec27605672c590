// Deletes that are larger than a write buffer, through a store.
#include <fmt/format.h>
#include <gtest/gtest.h>

#include <atomic>
#include <filesystem>
#include <memory>
#include <string>
#include <thread>
#include <vector>

#include "common/mvcc/leases.h"
#include "common/mvcc/meta.h"
#include "common/mvcc/rocksdb/rocksdb_engine.h"
#include "common/mvcc/rows.h"
#include "common/mvcc/testing/harness.h"

namespace coppice::mvcc::testing {
namespace {

class LargeWriteTest : public ::testing::Test {
 protected:
  static constexpr std::uint64_t kKeys = 3000;
  static constexpr std::int64_t kLease = 7;
  static constexpr Revision kFilled = kKeys + 1;

  LargeWriteTest() {
    Reopen();
    Add(LeaseGrantOp{.id = kLease, .ttl = 100});
    for (std::uint64_t i = 0; i < kKeys; ++i) {
      Add(PutOp{.key = fmt::format("k{:0500}", i), .value = "v", .lease = kLease});
    }
    EXPECT_TRUE(Apply().ok());
  }
  // Closing does not flush, so it is like a crash.
  void Reopen(std::uint64_t memory_bytes = UINT64_MAX) {
    store_.reset();
    const RocksDbOptions options{.compression = Compression::kNone,
                                 .write_buffer_bytes = 2U << 20,
                                 .free_space = [this] { return free_.load(); }};
    store_ = Store::Open(OpenRocksDb(place_.NewPath(), options).value(),
                         {.memory = {.store_bytes = memory_bytes}})
                 .value();
  }
  void Add(const Command& command) {
    log_.push_back(
        Entry::Make(Term(1), Index(log_.size() + 1), RecordKind::kCommand, EncodeCommand(command)));
  }
  Status Apply(bool may_wait = true) {
    const auto entries = std::span(log_).subspan(store_->View(0).applied.value());
    return store_->Apply({.entries = entries, .may_wait = may_wait}, out_);
  }
  void ExpectAllApplied() {
    Harness reference(std::make_unique<MemoryPlace>());
    for (const EntryPtr& entry : log_) {
      Command command;
      ASSERT_TRUE(DecodeCommand(entry->payload(), command));
      reference.Apply(std::move(command));
    }
    HistoryHash expected;
    HistoryHash hash;
    ASSERT_EQ(reference.store().HashKv({}, nullptr, expected), Error::kNone);
    ASSERT_EQ(store_->HashKv({}, nullptr, hash), Error::kNone);
    EXPECT_EQ(hash.hash, expected.hash);
    EXPECT_EQ(store_->View(0).applied, Index(log_.size()));
    EXPECT_EQ(store_->KeyCount(), reference.store().KeyCount());
    EXPECT_EQ(store_->HistoryBytes(), reference.store().HistoryBytes());
    EXPECT_EQ(LeaseCount(store_->View(0)), LeaseCount(reference.View()));
  }
  std::string Staged() const { return place_.NewPath() + "/staged-rev.sst"; }

  RocksDbPlace place_;
  std::atomic<std::uint64_t> free_{UINT64_MAX};
  std::vector<EntryPtr> log_;
  std::unique_ptr<Store> store_;
  ApplyOutput out_;
};

TEST_F(LargeWriteTest, ABatchSurvivesACrashWithAllBeforeIt) {
  Add(MakePut("a", "before"));
  Add(LeaseGrantOp{.id = 8, .ttl = 100});
  Add(LeaseRevokeOp{.id = kLease});
  Add(LeaseRevokeOp{.id = 8});
  Add(MakePut("z", "after"));
  ASSERT_TRUE(Apply().ok());
  EXPECT_EQ(out_.events.at(1)->events.size(), kKeys);
  Reopen();
  EXPECT_EQ(store_->KeyCount(), 2U);
  ExpectAllApplied();
}

TEST_F(LargeWriteTest, SnapshotsSeeAllOfItOrNothing) {
  std::atomic<bool> done{false};
  const std::shared_ptr<KvEngine> engine = store_->engine();
  const std::unique_ptr<KvSnapshot> before = engine->TakeSnapshot();
  const auto rows_in = [](const KvSnapshot& snapshot) {
    AppliedMark mark;
    std::uint64_t rows = 0;
    const auto read_mark = [&](auto, auto value) { return !DecodeApplied(value, mark); };
    const auto count = [&](auto, auto) { return ++rows > 0; };
    EXPECT_TRUE(snapshot.Scan(KvEngine::Family::kMeta, kMetaApplied, "", read_mark).ok());
    EXPECT_TRUE(snapshot.Scan(KvEngine::Family::kRev, RowKey({kFilled + 1, 0}), "", count).ok());
    EXPECT_EQ(rows, mark.revision == kFilled ? 0 : kKeys);
    return rows;
  };
  std::thread reader([&] {
    while (!done) rows_in(*engine->TakeSnapshot());
  });
  Add(DeleteOp{.range = All()});
  EXPECT_TRUE(Apply().ok());
  done = true;
  reader.join();
  EXPECT_EQ(rows_in(*before), 0U);
  EXPECT_EQ(rows_in(*engine->TakeSnapshot()), kKeys);
}

TEST_F(LargeWriteTest, ACallerThatMayNotWaitIsToldSo) {
  Add(DeleteOp{.range = All()});
  ASSERT_TRUE(Apply(/*may_wait=*/false).ok());
  EXPECT_TRUE(out_.too_long);
  EXPECT_EQ(store_->KeyCount(), kKeys);
  ASSERT_TRUE(Apply().ok());
  EXPECT_EQ(std::get<DeleteResult>(out_.results.at(0).second.value).deleted, std::int64_t{kKeys});
}

TEST_F(LargeWriteTest, OnAFullDiskTheRowsWaitInMemory) {
  ASSERT_TRUE(store_->upkeep().Flush().ok());
  free_ = 0;
  Add(LeaseRevokeOp{.id = kLease});
  ASSERT_TRUE(Apply().ok());
  free_ = UINT64_MAX;
  ASSERT_TRUE(store_->upkeep().Flush().ok());
  Reopen();
  ExpectAllApplied();
}

TEST_F(LargeWriteTest, WithoutMemoryItNeedsOnlyTheSpaceOfItsFile) {
  ASSERT_TRUE(store_->upkeep().Flush().ok());
  Reopen(/*memory_bytes=*/0);
  free_ = 0;
  Add(DeleteOp{.range = All()});
  EXPECT_EQ(Apply().code(), StatusCode::kResourceExhausted);
  EXPECT_EQ(store_->KeyCount(), kKeys);
  EXPECT_FALSE(std::filesystem::exists(Staged()));
  free_ = kLogMarginBytes + (2U << 20);
  ASSERT_TRUE(Apply().ok());
  Reopen();
  ExpectAllApplied();
}

TEST_F(LargeWriteTest, OpeningRemovesAStagedFile) {
  std::filesystem::copy_file(place_.NewPath() + "/CURRENT", Staged());
  Reopen();
  EXPECT_FALSE(std::filesystem::exists(Staged()));
}

TEST_F(LargeWriteTest, CompactionAndDefragmentationFreeItsFile) {
  Add(DeleteOp{.range = All()});
  Add(MakePut("z", ""));
  Add(CompactOp{kFilled + 2});
  ASSERT_TRUE(Apply().ok());
  store_->Quiesce(0, true);
  while (store_->upkeep().CollectGarbage()) {
  }
  ASSERT_TRUE(store_->upkeep().Flush().ok());
  free_ = kLogMarginBytes;  // so it works one file at a time
  ASSERT_TRUE(store_->upkeep().Defragment().ok());
  EXPECT_LT(store_->DiskBytes(), 500'000U);
}

}  // namespace
}  // namespace coppice::mvcc::testing
