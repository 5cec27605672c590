#include "common/mvcc/rocksdb/rocksdb_space.h"

#include <cerrno>
#include <chrono>
#include <string>
#include <system_error>
#include <utility>

#include "common/base/disk_quota.h"
#include "common/base/log.h"

namespace coppice::mvcc {
namespace {

using rocksdb::FileOptions;
using rocksdb::IODebugContext;
using rocksdb::IOOptions;
using rocksdb::IOStatus;
using rocksdb::Slice;

constexpr std::chrono::milliseconds kRetryInterval{200};
constexpr int kRetriesUntilStuck = 5;

// Among the properties of a file that a flush or a compaction opens.
const std::string kMayWait = "coppice.may-wait";

bool Lacks(const IOStatus& status) {
  return status.IsNoSpace() || TooManyFiles(status);
}

// RocksDB takes EDQUOT for a fatal I/O error, and keeps only its text.
IOStatus QuotaAsNoSpace(IOStatus status, const std::string& path) {
  static const std::string kText = std::generic_category().message(EDQUOT);
  if (!status.IsIOError() || !status.ToString().ends_with(kText)) return status;
  NoteQuotaExceeded(path);
  return IOStatus::NoSpace(path, kText);
}

IOStatus InDoubt(IOStatus status) {
  return status.IsNoSpace() ? IOStatus::IOError("no space in a sync: " + status.ToString())
                            : status;
}

// FileSpace says how one file deals with a full disk.
struct FileSpace {
  SpaceWait& wait;
  CompactionSpace& compactions;
  std::string path;
  bool is_table = false;
  bool of_compaction = false;

  IOStatus Run(const std::function<IOStatus()>& attempt) const {
    IOStatus canceled = of_compaction ? compactions.CheckCanceled() : IOStatus::OK();
    if (!canceled.ok()) return canceled;
    return wait.Retry([&] {
      const IOStatus status = QuotaAsNoSpace(attempt(), path);
      return of_compaction && status.IsNoSpace() ? compactions.Abandon() : status;
    });
  }
};

// Writes by position, so that the part of a write which fitted is written again where it was.
class WaitingWritable final : public rocksdb::FSWritableFileOwnerWrapper {
 public:
  WaitingWritable(std::unique_ptr<rocksdb::FSWritableFile>&& file, const FileSpace& space)
      : FSWritableFileOwnerWrapper(std::move(file)), space_(space) {}

  IOStatus Append(const Slice& data, const IOOptions& options, IODebugContext* debug) override {
    return PositionedAppend(data, size_, options, debug);
  }
  IOStatus Append(const Slice& data, const IOOptions& options,
                  const rocksdb::DataVerificationInfo& /*info*/, IODebugContext* debug) override {
    return PositionedAppend(data, size_, options, debug);
  }
  IOStatus PositionedAppend(const Slice& data, std::uint64_t offset, const IOOptions& options,
                            IODebugContext* debug) override {
    IOStatus status = space_.Run([&] {
      if (space_.is_table && !space_.compactions.Fits(data.size(), offset + data.size())) {
        return IOStatus::NoSpace("the remaining space is kept for the Raft log");
      }
      return target()->PositionedAppend(data, offset, options, debug);
    });
    if (status.ok()) size_ = offset + data.size();
    return status;
  }
  IOStatus PositionedAppend(const Slice& data, std::uint64_t offset, const IOOptions& options,
                            const rocksdb::DataVerificationInfo& /*info*/,
                            IODebugContext* debug) override {
    return PositionedAppend(data, offset, options, debug);
  }
  IOStatus Truncate(std::uint64_t size, const IOOptions& options, IODebugContext* debug) override {
    size_ = size;
    return target()->Truncate(size, options, debug);
  }
  IOStatus Sync(const IOOptions& options, IODebugContext* debug) override {
    return InDoubt(target()->Sync(options, debug));
  }
  IOStatus Fsync(const IOOptions& options, IODebugContext* debug) override {
    return InDoubt(target()->Fsync(options, debug));
  }
  IOStatus RangeSync(std::uint64_t offset, std::uint64_t size, const IOOptions& options,
                     IODebugContext* debug) override {
    return InDoubt(target()->RangeSync(offset, size, options, debug));
  }

 private:
  const FileSpace space_;
  std::uint64_t size_ = 0;
};

class WaitingFileSystem final : public rocksdb::FileSystemWrapper {
 public:
  WaitingFileSystem(const std::shared_ptr<rocksdb::FileSystem>& target,
                    std::shared_ptr<SpaceWait> wait, std::shared_ptr<CompactionSpace> compactions)
      : FileSystemWrapper(target), wait_(std::move(wait)), compactions_(std::move(compactions)) {}
  const char* Name() const override { return "CoppiceSpace"; }

  IOStatus NewWritableFile(const std::string& name, const FileOptions& options,
                           std::unique_ptr<rocksdb::FSWritableFile>* file,
                           IODebugContext* debug) override {
    FileSpace space{*wait_, *compactions_, name, name.ends_with(".sst")};
    if (space.is_table) {
      const CompactionSpace::Output output = compactions_->AddOutput(name);
      if (output == CompactionSpace::Output::kRefused) return compactions_->Abandon();
      space.of_compaction = output == CompactionSpace::Output::kAdmitted;
    }
    IOStatus status =
        space.Run([&] { return FileSystemWrapper::NewWritableFile(name, options, file, debug); });
    if (status.ok()) *file = std::make_unique<WaitingWritable>(std::move(*file), space);
    return status;
  }
  // Part of starting a new MANIFEST. On a copy-on-write file system it needs space.
  IOStatus RenameFile(const std::string& from, const std::string& to, const IOOptions& options,
                      IODebugContext* debug) override {
    return wait_->Retry(
        [&] { return QuotaAsNoSpace(target()->RenameFile(from, to, options, debug), to); });
  }
  // Linux answers EPERM on a file system without hard links. RocksDB copies a file that it ingests
  // only if the link is "not supported".
  IOStatus LinkFile(const std::string& from, const std::string& to, const IOOptions& options,
                    IODebugContext* debug) override {
    const IOStatus status = target()->LinkFile(from, to, options, debug);
    const bool refused = status.ToString().ends_with(std::generic_category().message(EPERM));
    return refused ? IOStatus::NotSupported(status.ToString()) : status;
  }
  IOStatus NewRandomAccessFile(const std::string& name, const FileOptions& options,
                               std::unique_ptr<rocksdb::FSRandomAccessFile>* file,
                               IODebugContext* debug) override {
    const auto open = [&] {
      return FileSystemWrapper::NewRandomAccessFile(name, options, file, debug);
    };
    if (options.io_options.property_bag.contains(kMayWait)) return wait_->Retry(open);
    IOStatus status = open();
    if (TooManyFiles(status)) status.SetRetryable(true);
    return status;
  }

  FileOptions OptimizeForCompactionTableWrite(
      const FileOptions& options, const rocksdb::ImmutableDBOptions& database) const override {
    return Marked(FileSystemWrapper::OptimizeForCompactionTableWrite(options, database));
  }
  FileOptions OptimizeForCompactionTableRead(
      const FileOptions& options, const rocksdb::ImmutableDBOptions& database) const override {
    return Marked(FileSystemWrapper::OptimizeForCompactionTableRead(options, database));
  }

 private:
  static FileOptions Marked(FileOptions options) {
    options.io_options.property_bag[kMayWait] = "";
    return options;
  }

  const std::shared_ptr<SpaceWait> wait_;
  const std::shared_ptr<CompactionSpace> compactions_;
};

}  // namespace

// RocksDB keeps of errno what strerror says.
bool TooManyFiles(const rocksdb::Status& status) {
  static const std::string kText = std::generic_category().message(EMFILE);  // ENFILE's begins so
  return status.IsIOError() && status.ToString().find(kText) != std::string::npos;
}

IOStatus SpaceWait::Retry(const std::function<IOStatus()>& attempt) {
  IOStatus status = attempt();
  if (!Lacks(status)) return status;
  std::unique_lock lock(mutex_);
  if (state_ == State::kBefore) return status;
  reason_ = status.ToString();
  if (waiting_++ == 0) {
    COPPICE_LOG(kError, "the store waits for {}: {}",
                status.IsNoSpace() ? "space on its disk" : "a file descriptor (raise ulimit -n)",
                reason_);
  }
  for (std::int64_t retries = 1; state_ == State::kWaits && Lacks(status); ++retries) {
    changed_.wait_for(lock, kRetryInterval);
    lock.unlock();
    status = attempt();
    if (on_stuck_ && retries >= kRetriesUntilStuck && Lacks(status)) on_stuck_(status.ToString());
    lock.lock();
  }
  const bool lacks = Lacks(status);
  if (--waiting_ == 0 && !lacks) {
    COPPICE_LOG(kInfo, "the store has resumed writing");
  }
  return lacks ? IOStatus::Busy("the process ends while it waits: " + reason_) : status;
}

std::string SpaceWait::reason() const {
  const std::lock_guard lock(mutex_);
  return reason_;
}

bool SpaceWait::waiting() const {
  const std::lock_guard lock(mutex_);
  return waiting_ > 0;
}

void SpaceWait::Begin() {
  const std::lock_guard lock(mutex_);
  state_ = State::kWaits;
}

void SpaceWait::End() {
  const std::lock_guard lock(mutex_);
  state_ = State::kEnded;
  changed_.notify_all();
}

std::shared_ptr<rocksdb::FileSystem> WaitForSpace(std::shared_ptr<rocksdb::FileSystem> target,
                                                  std::shared_ptr<SpaceWait> wait,
                                                  std::shared_ptr<CompactionSpace> compactions) {
  return std::make_shared<WaitingFileSystem>(target, std::move(wait), std::move(compactions));
}

}  // namespace coppice::mvcc
