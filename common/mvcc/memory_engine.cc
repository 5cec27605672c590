#include "common/mvcc/memory_engine.h"

#include "common/base/coding.h"
#include "common/base/crc32c.h"
#include "common/mvcc/checkpoint.h"

namespace coppice::mvcc {
namespace {

// It has a file for each family: the family's number, its keys and values, and a CRC32C.
class MemoryCheckpoint final : public Checkpoint {
 public:
  explicit MemoryCheckpoint(AppliedMark mark) : mark_(mark) {}

  Status Add(const KvSnapshot& rows, KvEngine::Family family, std::string name) {
    std::string& bytes = contents_.emplace_back(1, static_cast<char>(family));
    COPPICE_RETURN_IF_ERROR(rows.Scan(family, "", "", [&bytes](auto key, auto value) {
      for (const std::string_view each : {key, value}) {
        PutVarint(bytes, each.size());
        bytes += each;
      }
      return true;
    }));
    PutLe(bytes, Crc32c(0, bytes));
    files_.push_back({std::move(name), bytes.size()});
    return OkStatus();
  }

  const std::vector<CheckpointFile>& files() const override { return files_; }
  AppliedMark mark() const override { return mark_; }
  Status Read(std::size_t file, std::uint64_t offset, std::size_t size,
              std::string& out) const override {
    if (contents_[file].empty()) return MakeStatus(StatusCode::kInternal, "the file was released");
    out.append(contents_[file], offset, size);
    return OkStatus();
  }
  void Release(std::size_t file) override { contents_[file].clear(); }

 private:
  const AppliedMark mark_;
  std::vector<CheckpointFile> files_;
  std::vector<std::string> contents_;
};

}  // namespace

void MemoryDisk::State::Apply(const KvEngine::Write& write) {
  Rows& rows = of(write.family);
  if (write.erase) {
    rows.erase(write.key);
  } else {
    rows.insert_or_assign(write.key, write.value);
  }
}

void MemoryDisk::Crash() {
  const MutexLock lock(mutex_);
  live_ = durable_;
  unflushed_.clear();
}

std::shared_ptr<MemoryDisk> MemoryDisk::Clone() const {
  auto copy = std::make_shared<MemoryDisk>();
  const ReaderLock lock(mutex_);
  const MutexLock copy_lock(copy->mutex_);
  copy->live_ = live_;
  copy->durable_ = live_;
  copy->bytes_ = bytes_;
  return copy;
}

Status MemoryDisk::Import(std::string_view file) {
  const std::size_t end = file.size() - sizeof(std::uint32_t);
  if (file.size() <= sizeof(std::uint32_t) ||
      Crc32c(0, file.substr(0, end)) != GetLe<std::uint32_t>(file.data() + end)) {
    return MakeStatus(StatusCode::kDataLoss, "checksum mismatch");
  }
  const MutexLock lock(mutex_);
  WireReader reader(file.substr(1, end - 1));
  for (std::string_view key, value; reader.Bytes(key) && reader.Bytes(value);) {
    live_.of(static_cast<KvEngine::Family>(file.front())).emplace(key, value);
    bytes_ += key.size() + value.size();
  }
  durable_ = live_;
  return OkStatus();
}

void MemoryDisk::SetFailure(const Status& status) {
  const MutexLock lock(mutex_);
  failure_ = status;
}

Status MemoryEngine::Apply(std::span<const Write> batch) {
  const MutexLock lock(disk_->mutex_);
  if (!disk_->failure_.ok()) return disk_->failure_;
  for (const Write& write : batch) {
    disk_->live_.Apply(write);
    disk_->unflushed_.push_back(write);
    disk_->bytes_ += write.key.size() + write.value.size();
  }
  return OkStatus();
}

bool MemoryEngine::Stalled() const {
  const ReaderLock lock(disk_->mutex_);
  return disk_->failure_.code() == StatusCode::kUnavailable;
}

Status MemoryEngine::Get(Family family, std::string_view key, std::string& value) const {
  const ReaderLock lock(disk_->mutex_);
  const auto& rows = disk_->live_.of(family);
  const auto at = rows.find(key);
  if (at == rows.end()) return MakeStatus(StatusCode::kNotFound, "no such row");
  value = at->second;
  return OkStatus();
}

Status MemoryEngine::Scan(
    Family family, std::string_view begin, std::string_view end,
    const std::function<bool(std::string_view, std::string_view)>& visit) const {
  const ReaderLock lock(disk_->mutex_);
  const auto& rows = disk_->live_.of(family);
  for (auto at = rows.lower_bound(begin); at != rows.end(); ++at) {
    if (!end.empty() && at->first >= end) break;
    if (!visit(at->first, at->second)) break;
  }
  return OkStatus();
}

std::unique_ptr<KvSnapshot> MemoryEngine::TakeSnapshot() const {
  class Copy final : public KvSnapshot {
   public:
    explicit Copy(std::shared_ptr<MemoryDisk> rows) : rows_(std::move(rows)) {}
    Status Scan(
        KvEngine::Family family, std::string_view begin, std::string_view end,
        const std::function<bool(std::string_view, std::string_view)>& visit) const override {
      return rows_.Scan(family, begin, end, visit);
    }

   private:
    const MemoryEngine rows_;
  };
  return std::make_unique<Copy>(disk_->Clone());
}

StatusOr<std::unique_ptr<Checkpoint>> MemoryEngine::TakeCheckpoint() {
  const std::unique_ptr<KvSnapshot> rows = TakeSnapshot();
  COPPICE_ASSIGN_OR_RETURN(const AppliedMark mark, ReadAppliedMark(*rows));
  auto checkpoint = std::make_unique<MemoryCheckpoint>(mark);
  COPPICE_RETURN_IF_ERROR(checkpoint->Add(*rows, Family::kMeta, "meta.rows"));
  COPPICE_RETURN_IF_ERROR(checkpoint->Add(*rows, Family::kRev, "rev.rows"));
  return std::unique_ptr<Checkpoint>(std::move(checkpoint));
}

Status MemoryEngine::Flush() {
  const MutexLock lock(disk_->mutex_);
  const bool stalled = disk_->failure_.code() == StatusCode::kUnavailable;
  if (!disk_->failure_.ok() && !stalled) return disk_->failure_;
  for (const Write& write : disk_->unflushed_) disk_->durable_.Apply(write);
  disk_->unflushed_.clear();
  return OkStatus();
}

Status MemoryEngine::Defragment() {
  return OkStatus();
}

std::uint64_t MemoryEngine::DiskBytes() const {
  const ReaderLock lock(disk_->mutex_);
  return disk_->bytes_;
}

}  // namespace coppice::mvcc
