#include "common/mvcc/rocksdb/directory_sync.h"

#include <gtest/gtest.h>

#include <filesystem>
#include <functional>
#include <string>

#include "common/mvcc/testing/harness.h"
#include "rocksdb/db.h"

namespace coppice::mvcc {
namespace {

using OnSync = std::function<rocksdb::IOStatus()>;

struct HookedDirectory final : rocksdb::FSDirectory {
  explicit HookedDirectory(const OnSync& hook) : on_sync(hook) {}
  rocksdb::IOStatus Fsync(const rocksdb::IOOptions& /*options*/,
                          rocksdb::IODebugContext* /*debug*/) override {
    return on_sync ? on_sync() : rocksdb::IOStatus::OK();
  }
  const OnSync& on_sync;
};

struct HookedFiles final : rocksdb::FileSystemWrapper {
  HookedFiles() : FileSystemWrapper(rocksdb::FileSystem::Default()) {}
  const char* Name() const override { return "HookedFiles"; }
  rocksdb::IOStatus NewDirectory(const std::string& /*path*/, const rocksdb::IOOptions& /*options*/,
                                 std::unique_ptr<rocksdb::FSDirectory>* directory,
                                 rocksdb::IODebugContext* /*debug*/) override {
    *directory = std::make_unique<HookedDirectory>(on_sync);
    return rocksdb::IOStatus::OK();
  }
  OnSync on_sync;
};

struct DirectorySyncTest : ::testing::Test {
  DirectorySyncTest() {
    rocksdb::Options options;
    options.env = env.get();
    options.create_if_missing = options.atomic_flush = options.avoid_flush_during_shutdown = true;
    rocksdb::DB* raw = nullptr;
    EXPECT_TRUE(rocksdb::DB::Open(options, place.NewPath(), &raw).ok());
    db.reset(raw);
    rocksdb::WriteOptions write;
    write.disableWAL = true;
    EXPECT_TRUE(db->Put(write, "key", "value").ok());
    manifest_bytes = ManifestBytes();
  }
  std::uint64_t ManifestBytes() const {
    std::uint64_t bytes = 0;
    for (const auto& file : std::filesystem::directory_iterator(place.NewPath())) {
      if (file.path().filename().string().starts_with("MANIFEST")) bytes += file.file_size();
    }
    return bytes;
  }

  testing::RocksDbPlace place;
  std::shared_ptr<HookedFiles> files = std::make_shared<HookedFiles>();
  std::unique_ptr<rocksdb::Env> env = rocksdb::NewCompositeEnv(DeferDirectorySyncs(files));
  std::unique_ptr<rocksdb::DB> db;
  std::uint64_t manifest_bytes = 0;
  int syncs = 0;
};

TEST_F(DirectorySyncTest, AFlushSyncsWithoutTheMutexAndBeforeTheManifest) {
  files->on_sync = [this] {
    std::uint64_t stopped = 0;  // the lookup takes the mutex
    EXPECT_TRUE(db->GetIntProperty(rocksdb::DB::Properties::kIsWriteStopped, &stopped));
    EXPECT_EQ(ManifestBytes(), manifest_bytes);
    ++syncs;
    return rocksdb::IOStatus::OK();
  };
  ASSERT_TRUE(db->Flush({}).ok());
  EXPECT_EQ(syncs, 1);
  EXPECT_GT(ManifestBytes(), manifest_bytes);
}

TEST_F(DirectorySyncTest, AFailedSyncFailsTheFlush) {
  files->on_sync = [] { return rocksdb::IOStatus::IOError("broken"); };
  EXPECT_TRUE(db->Flush({}).IsIOError());
  EXPECT_EQ(ManifestBytes(), manifest_bytes);
}

}  // namespace
}  // namespace coppice::mvcc
