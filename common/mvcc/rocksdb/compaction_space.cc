#include "common/mvcc/rocksdb/compaction_space.h"

#include <filesystem>
#include <system_error>

namespace coppice::mvcc {
namespace {

// More than the free space at which a voter counts as short of disk.
constexpr std::uint64_t kCompactionMarginBytes = 96U << 20;
// Files of erasures and metadata are this small. They may use the log's margin.
constexpr std::uint64_t kSmallTableBytes = 1U << 20;
constexpr std::uint64_t kTableBytesMax = 64U << 20;

}  // namespace

bool LacksRoom(const rocksdb::Status& status) {
  return status.IsIOError() && status.ToString().find(kNoRoomToCompact) != std::string::npos;
}

bool CompactionSpace::Spares(std::uint64_t bytes) const {
  const std::uint64_t free = free_();
  return bytes + kCompactionMarginBytes <= free || bytes <= free / 8;
}

bool CompactionSpace::Fits(std::uint64_t bytes, std::uint64_t size) const {
  return size <= kSmallTableBytes || bytes + kLogMarginBytes <= free_();
}

rocksdb::Status CompactionSpace::CompactFiles(rocksdb::DB& db, rocksdb::ColumnFamilyHandle& family,
                                              const std::vector<std::string>& files, int level,
                                              std::vector<std::string>* outputs,
                                              const std::atomic<bool>* cancel) {
  rocksdb::CompactionOptions options;
  options.compression = rocksdb::kDisableCompressionOption;  // the family's
  if (level > 0) options.output_file_size_limit = kTableBytesMax;
  BeginJob(/*admitted=*/true, cancel);
  rocksdb::Status status = db.CompactFiles(options, &family, files, level, -1, outputs);
  EndJob();
  return status;
}

bool CompactionSpace::Compacting() const {
  const std::lock_guard lock(mutex_);
  return !jobs_.empty();
}

CompactionSpace::Output CompactionSpace::AddOutput(const std::string& path) {
  const std::lock_guard lock(mutex_);
  const auto job = jobs_.find(std::this_thread::get_id());
  if (job == jobs_.end()) return Output::kOfFlush;
  if (!job->second.admitted) return Output::kRefused;
  job->second.outputs.push_back(path);
  return Output::kAdmitted;
}

// RocksDB would keep the files until all earlier flushes end, and those may wait for the space.
rocksdb::IOStatus CompactionSpace::Abandon() {
  std::vector<std::string> outputs;
  {
    const std::lock_guard lock(mutex_);
    const auto job = jobs_.find(std::this_thread::get_id());
    if (job != jobs_.end()) outputs = std::exchange(job->second, {}).outputs;
  }
  std::error_code ignored;
  for (const std::string& path : outputs) std::filesystem::remove(path, ignored);
  starved_ = true;
  rocksdb::IOStatus status = rocksdb::IOStatus::IOError(std::string(kNoRoomToCompact));
  status.SetRetryable(true);
  return status;
}

rocksdb::IOStatus CompactionSpace::CheckCanceled() const {
  const std::lock_guard lock(mutex_);
  const auto job = jobs_.find(std::this_thread::get_id());
  if (job == jobs_.end() || job->second.cancel == nullptr || !*job->second.cancel) return {};
  rocksdb::IOStatus status = rocksdb::IOStatus::Aborted("the store is closing");
  status.SetRetryable(true);  // or RocksDB would refuse the last flush
  return status;
}

// One that only moves or drops files creates none, so a refusal does not affect it.
void CompactionSpace::OnCompactionBegin(rocksdb::DB* /*db*/,
                                        const rocksdb::CompactionJobInfo& info) {
  std::uint64_t bytes = 0;
  for (const std::string& path : info.input_files) {
    std::error_code error;
    const std::uint64_t size = std::filesystem::file_size(path, error);
    if (!error) bytes += size;
  }
  BeginJob(Spares(bytes));
}

void CompactionSpace::OnCompactionCompleted(rocksdb::DB* /*db*/,
                                            const rocksdb::CompactionJobInfo& /*info*/) {
  EndJob();
}

void CompactionSpace::SetBeforeFlush(std::function<void()> hook) {
  const std::lock_guard lock(hook_mutex_);
  before_flush_ = std::move(hook);
}

void CompactionSpace::OnFlushBegin(rocksdb::DB* /*db*/, const rocksdb::FlushJobInfo& info) {
  const std::lock_guard lock(hook_mutex_);
  if (before_flush_ && info.cf_name == "rev") before_flush_();
}

void CompactionSpace::OnFlushCompleted(rocksdb::DB* /*db*/, const rocksdb::FlushJobInfo& info) {
  if (info.cf_name == "rev" && info.table_properties.num_deletions > 0) erased_ = true;
}

void CompactionSpace::BeginJob(bool admitted, const std::atomic<bool>* cancel) {
  const std::lock_guard lock(mutex_);
  jobs_[std::this_thread::get_id()] = {admitted, {}, cancel};
}

void CompactionSpace::EndJob() {
  const std::lock_guard lock(mutex_);
  jobs_.erase(std::this_thread::get_id());
}

}  // namespace coppice::mvcc
