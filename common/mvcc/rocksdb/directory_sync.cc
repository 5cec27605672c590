#include "common/mvcc/rocksdb/directory_sync.h"

#include <mutex>
#include <string>
#include <utility>

namespace coppice::mvcc {
namespace {

using rocksdb::DirFsyncOptions;
using rocksdb::IODebugContext;
using rocksdb::IOOptions;
using rocksdb::IOStatus;
using rocksdb::Slice;

class PendingSync {
 public:
  void Set(std::shared_ptr<rocksdb::FSDirectory> directory) {
    const std::lock_guard lock(mutex_);
    directory_ = std::move(directory);
  }
  // Only for the writer of the MANIFEST, of which there is one at a time. A failure is final.
  IOStatus Run(const IOOptions& options, IODebugContext* debug) {
    std::unique_lock lock(mutex_);
    const std::shared_ptr<rocksdb::FSDirectory> directory = std::exchange(directory_, nullptr);
    lock.unlock();
    if (directory == nullptr || !status_.ok()) return status_;
    const IOStatus synced = directory->FsyncWithDirOptions(
        options, debug, DirFsyncOptions(DirFsyncOptions::kNewFileSynced));
    if (!synced.ok()) status_ = IOStatus::IOError("directory sync: " + synced.ToString());
    return status_;
  }

 private:
  std::mutex mutex_;  // protects directory_
  std::shared_ptr<rocksdb::FSDirectory> directory_;
  IOStatus status_;
};

class DeferringDirectory final : public rocksdb::FSDirectoryWrapper {
 public:
  DeferringDirectory(std::unique_ptr<rocksdb::FSDirectory> directory, PendingSync& pending)
      : FSDirectoryWrapper(directory.get()), directory_(std::move(directory)), pending_(pending) {}

  IOStatus FsyncWithDirOptions(const IOOptions& options, IODebugContext* debug,
                               const DirFsyncOptions& how) override {
    if (how.reason != DirFsyncOptions::kNewFileSynced) {
      return directory_->FsyncWithDirOptions(options, debug, how);
    }
    pending_.Set(directory_);
    return IOStatus::OK();
  }

 private:
  const std::shared_ptr<rocksdb::FSDirectory> directory_;
  PendingSync& pending_;
};

class ManifestFile final : public rocksdb::FSWritableFileOwnerWrapper {
 public:
  ManifestFile(std::unique_ptr<rocksdb::FSWritableFile>&& file, PendingSync& pending)
      : FSWritableFileOwnerWrapper(std::move(file)), pending_(pending) {}

  IOStatus Append(const Slice& data, const IOOptions& options, IODebugContext* debug) override {
    const IOStatus synced = pending_.Run(options, debug);
    return synced.ok() ? target()->Append(data, options, debug) : synced;
  }
  IOStatus Append(const Slice& data, const IOOptions& options,
                  const rocksdb::DataVerificationInfo& /*info*/, IODebugContext* debug) override {
    return Append(data, options, debug);
  }

 private:
  PendingSync& pending_;
};

class DeferringFileSystem final : public rocksdb::FileSystemWrapper {
 public:
  using FileSystemWrapper::FileSystemWrapper;
  const char* Name() const override { return "CoppiceDirectorySync"; }

  IOStatus NewWritableFile(const std::string& path, const rocksdb::FileOptions& options,
                           std::unique_ptr<rocksdb::FSWritableFile>* file,
                           IODebugContext* debug) override {
    IOStatus status = target()->NewWritableFile(path, options, file, debug);
    if (status.ok() && path.substr(path.rfind('/') + 1).starts_with("MANIFEST-")) {
      *file = std::make_unique<ManifestFile>(std::move(*file), pending_);
    }
    return status;
  }
  IOStatus NewDirectory(const std::string& path, const IOOptions& options,
                        std::unique_ptr<rocksdb::FSDirectory>* directory,
                        IODebugContext* debug) override {
    IOStatus status = target()->NewDirectory(path, options, directory, debug);
    if (status.ok()) {
      *directory = std::make_unique<DeferringDirectory>(std::move(*directory), pending_);
    }
    return status;
  }

 private:
  PendingSync pending_;
};

}  // namespace

std::shared_ptr<rocksdb::FileSystem> DeferDirectorySyncs(
    const std::shared_ptr<rocksdb::FileSystem>& base) {
  return std::make_shared<DeferringFileSystem>(base);
}

}  // namespace coppice::mvcc
