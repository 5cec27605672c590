#include "common/mvcc/rocksdb/rocksdb_engine.h"

#include <gtest/gtest.h>
#include <sys/resource.h>

#include <atomic>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <memory>
#include <mutex>
#include <string>
#include <thread>
#include <vector>

#include "common/mvcc/testing/harness.h"
#include "rocksdb/convenience.h"
#include "rocksdb/db.h"
#include "rocksdb/env.h"
#include "rocksdb/table.h"
#include "rocksdb/utilities/options_util.h"

namespace coppice::mvcc {
namespace {

// See rocksdb_log.h: with one, the process would end on a full disk.
TEST(RocksDbEngine, WritesNoLogFileOfItsOwn) {
  std::string path = ::testing::TempDir() + "coppice-rocksdb-XXXXXX";
  ASSERT_NE(mkdtemp(path.data()), nullptr);
  {
    const auto engine = OpenRocksDb(path + "/store");
    ASSERT_TRUE(engine.ok());
    ASSERT_TRUE((*engine)->Apply({{{KvEngine::Family::kRev, "key", "value"}}}).ok());
    ASSERT_TRUE((*engine)->Flush().ok());
  }
  for (const auto& file : std::filesystem::directory_iterator(path + "/store")) {
    EXPECT_FALSE(file.path().filename().string().starts_with("LOG.") ||
                 file.path().filename() == "LOG")
        << file.path();
  }
  std::filesystem::remove_all(path);
}

TEST(RocksDbEngine, CheckpointHoldsWhatWasApplied) {
  testing::RocksDbPlace place;
  testing::Harness h(std::make_unique<testing::RocksDbPlace>());
  h.Put("a", "1");
  h.Put("b", std::string(5000, 'x'));
  const std::string path = place.NewPath();
  testing::SaveCheckpoint(*h.store().engine()->TakeCheckpoint().value(), path);
  h.Put("c", "later");
  auto copy = Store::Open(OpenRocksDb(path).value(), {});
  ASSERT_TRUE(copy.ok());
  EXPECT_EQ((*copy)->View(0).applied, Index(2));
  EXPECT_EQ((*copy)->KeyCount(), 2U);
  HistoryHash ours;
  HistoryHash theirs;
  EXPECT_EQ(h.store().HashKv({.revision = 3}, nullptr, ours), Error::kNone);
  EXPECT_EQ((*copy)->HashKv({}, nullptr, theirs), Error::kNone);
  EXPECT_EQ(ours.hash, theirs.hash);
}

TEST(RocksDbEngine, OpensWithAnotherCompressionThanItWasWrittenWith) {
  std::string path = ::testing::TempDir() + "coppice-rocksdb-XXXXXX";
  ASSERT_NE(mkdtemp(path.data()), nullptr);
  const std::string value(100'000, 'v');
  std::vector<std::uint64_t> sizes;
  for (const char* name : {"none", "lz4", "zstd", "none"}) {
    const std::string key = std::to_string(sizes.size());
    RocksDbOptions options;
    options.compression = CompressionNamed(name);
    const auto engine = OpenRocksDb(path + "/store", options);
    ASSERT_TRUE(engine.ok()) << engine.status();
    ASSERT_TRUE((*engine)->Apply({{{KvEngine::Family::kRev, key, value}}}).ok());
    ASSERT_TRUE((*engine)->Flush().ok());
    sizes.push_back((*engine)->DiskBytes());
    for (std::size_t i = 0; i < sizes.size(); ++i) {
      std::string read;
      ASSERT_TRUE((*engine)->Get(KvEngine::Family::kRev, std::to_string(i), read).ok());
      EXPECT_EQ(read, value);
    }
  }
  EXPECT_GT(sizes[0], value.size());
  EXPECT_LT(sizes[2], sizes[0] + value.size()) << "two compressed ones beside one that is not";
  std::filesystem::remove_all(path);
}

// A database whose flushes, or compactions, can be held back: the threads for them are kept busy.
class StallTest : public ::testing::Test {
 protected:
  explicit StallTest(bool bulk_load = false) {
    EXPECT_NE(mkdtemp(path_.data()), nullptr);
    RocksDbOptions options;
    options.compression = Compression::kNone;
    options.write_buffer_bytes = 128U << 10;
    options.bulk_load = bulk_load;
    engine_ = OpenRocksDb(path_ + "/store", options).value();
    gate_.lock();
  }
  ~StallTest() override {
    if (!released_) Release();
    while (holders_ > 0) std::this_thread::yield();
    engine_.reset();
    std::filesystem::remove_all(path_);
  }

  void Hold(rocksdb::Env::Priority priority) {
    rocksdb::Env& env = *rocksdb::Env::Default();
    for (int i = env.GetBackgroundThreads(priority); i > 0; --i) {
      ++holders_;
      env.Schedule(
          [](void* test) {
            auto& self = *static_cast<StallTest*>(test);
            self.gate_.lock();
            self.gate_.unlock();
            --self.holders_;
          },
          this, priority);
    }
  }
  void Release() {
    released_ = true;
    gate_.unlock();
  }
  Status Put(std::size_t bytes) {
    return engine_->Apply(
        {{{KvEngine::Family::kRev, std::to_string(++rows_), std::string(bytes, 'v')}}});
  }

  std::string path_ = ::testing::TempDir() + "coppice-stall-XXXXXX";
  std::unique_ptr<KvEngine> engine_;
  int rows_ = 0;
  std::mutex gate_;  // what keeps the threads busy
  std::atomic<int> holders_{0};
  bool released_ = false;
};

// No file can be opened while it lives, as when clients have taken all descriptors.
class NoDescriptors {
 public:
  NoDescriptors() {
    EXPECT_EQ(getrlimit(RLIMIT_NOFILE, &before_), 0);
    rlimit none = before_;
    none.rlim_cur = 0;
    EXPECT_EQ(setrlimit(RLIMIT_NOFILE, &none), 0);
  }
  ~NoDescriptors() { setrlimit(RLIMIT_NOFILE, &before_); }
  NoDescriptors(const NoDescriptors&) = delete;
  NoDescriptors& operator=(const NoDescriptors&) = delete;

 private:
  rlimit before_{};
};

TEST_F(StallTest, AFlushWithoutADescriptorWaitsForOneAndTheStoreGoesOn) {
#ifdef __clang__
#if __has_feature(address_sanitizer)
  GTEST_SKIP() << "UBSan needs descriptors of its own";
#endif
#endif
  auto none = std::make_unique<NoDescriptors>();
  Status status;
  while (status.code() != StatusCode::kResourceExhausted) {
    status = Put(16U << 10);
    ASSERT_TRUE(status.ok() || status.code() == StatusCode::kUnavailable ||
                status.code() == StatusCode::kResourceExhausted)
        << status;
  }
  EXPECT_NE(MessageOf(status).find("Too many open files"), std::string::npos) << status;
  none.reset();
  while (!(status = Put(16U << 10)).ok()) std::this_thread::yield();
  EXPECT_TRUE(engine_->Flush().ok());
  std::string value;
  EXPECT_TRUE(engine_->Get(KvEngine::Family::kRev, "1", value).ok());
  EXPECT_TRUE(engine_->Get(KvEngine::Family::kRev, std::to_string(rows_), value).ok());
}

TEST_F(StallTest, AWriteThatHasToWaitForFlushesSaysSoAtOnceAndHasNoEffect) {
  Hold(rocksdb::Env::Priority::HIGH);
  Status status;
  while ((status = Put(16U << 10)).ok()) ASSERT_LT(rows_, 1000);
  EXPECT_EQ(status.code(), StatusCode::kUnavailable) << status;
  EXPECT_TRUE(engine_->Stalled());
  std::string value;
  const std::string refused = std::to_string(rows_);
  EXPECT_EQ(engine_->Get(KvEngine::Family::kRev, refused, value).code(), StatusCode::kNotFound);
  EXPECT_TRUE(engine_->Get(KvEngine::Family::kRev, "1", value).ok());
  Release();
  while (engine_->Stalled()) std::this_thread::yield();
  EXPECT_TRUE(Put(16U << 10).ok());
}

class BulkLoadStallTest : public StallTest {
 protected:
  BulkLoadStallTest() : StallTest(/*bulk_load=*/true) {}
};

TEST_F(BulkLoadStallTest, ARefusedBatchCanBeRepeated) {
  const auto batch = [](int i) {
    return std::vector<KvEngine::Write>{
        {KvEngine::Family::kRev, std::to_string(i), "v"},
        {KvEngine::Family::kRev, std::to_string(i) + "a", "v"},
        {KvEngine::Family::kMeta, std::to_string(i), std::string(64U << 10, 'v')}};
  };
  Hold(rocksdb::Env::Priority::HIGH);
  int next = 10'000;
  Status status;
  while ((status = engine_->Apply(batch(next))).ok()) ASSERT_LT(++next, 20'000);
  ASSERT_EQ(status.code(), StatusCode::kUnavailable) << status;
  Release();
  while (engine_->Stalled()) std::this_thread::yield();
  EXPECT_EQ(engine_->Apply(batch(next)), OkStatus());
  EXPECT_EQ(engine_->Flush(), OkStatus());
  std::string value;
  EXPECT_EQ(engine_->Get(KvEngine::Family::kRev, std::to_string(next), value), OkStatus());
}

// RocksDB would slow down what comes with twenty files of one level. What is refused meanwhile it
// counts as written: a batch as large as this one would be refused again and again.
TEST_F(StallTest, CompactionsThatAreLateRefuseNothingBeforeTheyStopAll) {
  Hold(rocksdb::Env::Priority::LOW);
  for (int file = 0; file < 25; ++file) {
    ASSERT_TRUE(Put(10).ok());
    ASSERT_TRUE(engine_->Flush().ok());
  }
  EXPECT_FALSE(engine_->Stalled());
  EXPECT_TRUE(Put(1U << 20).ok());
}

class FilesTest : public ::testing::Test {
 protected:
  FilesTest() { EXPECT_NE(mkdtemp(path_.data()), nullptr); }
  ~FilesTest() override { std::filesystem::remove_all(path_); }

  std::string Store() const { return path_ + "/store"; }
  int Files(const std::string& extension) const {
    int files = 0;
    for (const auto& file : std::filesystem::directory_iterator(Store())) {
      files += file.path().extension() == extension ? 1 : 0;
    }
    return files;
  }
  // RocksDB's keys ascend as ours do.
  static std::string Row(int i) { return std::to_string(1'000'000 + i); }
  // A store as the earliest releases wrote it, with one blob file for each row.
  void WriteBlobFiles(int rows, const std::string& value) const {
    rocksdb::Options options;
    options.create_if_missing = true;
    options.create_missing_column_families = true;
    options.atomic_flush = true;
    options.enable_blob_files = true;
    options.min_blob_size = 4096;
    std::vector<rocksdb::ColumnFamilyHandle*> handles;
    rocksdb::DB* raw = nullptr;
    ASSERT_TRUE(
        rocksdb::DB::Open(
            options, Store(),
            {{rocksdb::kDefaultColumnFamilyName, options}, {"rev", options}, {"meta", options}},
            &handles, &raw)
            .ok());
    const std::unique_ptr<rocksdb::DB> db(raw);
    for (int i = 0; i < rows; ++i) {
      ASSERT_TRUE(db->Put({}, handles[1], Row(i), value).ok());
      ASSERT_TRUE(db->Flush({}, handles).ok());
    }
    for (auto* handle : handles) ASSERT_TRUE(db->DestroyColumnFamilyHandle(handle).ok());
  }

  std::string path_ = ::testing::TempDir() + "coppice-files-XXXXXX";
};

TEST_F(FilesTest, WithoutADescriptorOnlyTheReadsFailThatNeedOne) {
  constexpr int kRows = 7;
  {
    const auto engine = OpenRocksDb(Store()).value();
    for (int i = 0; i < kRows; ++i) {
      ASSERT_TRUE(engine->Apply({{{KvEngine::Family::kRev, Row(i), "value"}}}).ok());
      ASSERT_TRUE(engine->Flush().ok());
    }
  }
  RocksDbOptions options;
  options.open_files_max = 20;  // the least that RocksDB takes: it opens some of them on demand
  const auto engine = OpenRocksDb(Store(), options).value();
  std::string value;
  int failed = 0;
  {
    const NoDescriptors none;
    for (int i = 0; i < kRows; ++i) {
      const Status status = engine->Get(KvEngine::Family::kRev, Row(i), value);
      if (status.ok()) continue;
      EXPECT_EQ(status.code(), StatusCode::kResourceExhausted) << status;
      ++failed;
    }
  }
  EXPECT_GT(failed, 0);
  for (int i = 0; i < kRows; ++i) {
    EXPECT_TRUE(engine->Get(KvEngine::Family::kRev, Row(i), value).ok());
  }
  EXPECT_TRUE(engine->Apply({{{KvEngine::Family::kRev, Row(kRows), "value"}}}).ok());
}

// A data directory moves between builds with RocksDB 7 and 9, whose defaults differ.
TEST_F(FilesTest, TheirFormatAndLevelsDoNotDependOnTheRocksDbVersion) {
  ASSERT_TRUE(OpenRocksDb(Store()).ok());
  rocksdb::DBOptions db;
  std::vector<rocksdb::ColumnFamilyDescriptor> families;
  ASSERT_TRUE(rocksdb::LoadLatestOptions(rocksdb::ConfigOptions(), Store(), &db, &families).ok());
  EXPECT_FALSE(db.write_dbid_to_manifest);
#if ROCKSDB_MAJOR * 100 + ROCKSDB_MINOR < 1002
  EXPECT_FALSE(db.fail_if_options_file_error);
#endif
  ASSERT_EQ(families.size(), 3U);
  for (const auto& family : families) {
    EXPECT_FALSE(family.options.level_compaction_dynamic_level_bytes) << family.name;
    const auto* table = family.options.table_factory->GetOptions<rocksdb::BlockBasedTableOptions>();
    EXPECT_EQ(table->format_version, 5U) << family.name;
  }
}

// Releases before this one merged no tables, and kept large values in files beside them.
TEST_F(FilesTest, AnOlderReleasesManyFilesBecomeFew) {
  constexpr int kFlushes = 80;
  const std::string value(5000, 'v');
  WriteBlobFiles(kFlushes, value);
  ASSERT_GE(Files(".blob"), kFlushes);
  const auto engine = OpenRocksDb(Store()).value();
  // What is at level 0 goes down when RocksDB compacts it: soon, on its own threads.
  for (int i = kFlushes; i < kFlushes + 16; ++i) {
    ASSERT_TRUE(engine->Apply({{{KvEngine::Family::kRev, Row(i), value}}}).ok());
    ASSERT_TRUE(engine->Flush().ok());
  }
  EXPECT_LE(Files(".blob"), 16);
  EXPECT_LE(Files(".sst"), 30);
  std::string read;
  for (int i = 0; i < kFlushes + 16; ++i) {
    ASSERT_TRUE(engine->Get(KvEngine::Family::kRev, Row(i), read).ok());
    EXPECT_EQ(read, value);
  }
}

TEST_F(FilesTest, ChecksumsOfBlobFilesAreVerified) {
  WriteBlobFiles(1, std::string(5000, 'v'));
  EXPECT_EQ(OpenRocksDb(Store()).value()->VerifyChecksums(), OkStatus());
  for (const auto& file : std::filesystem::directory_iterator(Store())) {
    if (file.path().extension() == ".blob") std::fstream(file.path()).seekp(2500).put('?');
  }
  EXPECT_EQ(OpenRocksDb(Store()).value()->VerifyChecksums().code(), StatusCode::kDataLoss);
}

// A simulated node has no threads for compactions: its flushes merge all there is.
TEST_F(FilesTest, WithoutBackgroundWorkTheFlushesMerge) {
  RocksDbOptions options;
  options.no_background_work = true;
  const auto engine = OpenRocksDb(Store(), options).value();
  for (int i = 0; i < 100; ++i) {
    ASSERT_TRUE(engine
                    ->Apply({{{KvEngine::Family::kRev, Row(i), "value"},
                              {KvEngine::Family::kMeta, "applied", Row(i)}}})
                    .ok());
    ASSERT_TRUE(engine->Flush().ok());
    ASSERT_LE(Files(".sst"), 30) << "after " << i;
  }
  std::string read;
  for (int i = 0; i < 100; ++i) {
    EXPECT_TRUE(engine->Get(KvEngine::Family::kRev, Row(i), read).ok());
  }
  EXPECT_TRUE(engine->Get(KvEngine::Family::kMeta, "applied", read).ok());
  EXPECT_EQ(read, Row(99));
}

}  // namespace
}  // namespace coppice::mvcc
