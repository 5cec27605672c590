#include "common/mvcc/write_behind_engine.h"

#include <array>
#include <map>

#include "common/base/mutant.h"
#include "common/mvcc/checkpoint.h"
#include "common/mvcc/overlay_scan.h"

namespace coppice::mvcc {
namespace {

constexpr std::size_t kSpentBytesMax = 512U << 10;  // a larger batch's memory is not reused

// QueuedSnapshot adds copies of the rows that the engine refuses to a snapshot of that engine.
class QueuedSnapshot final : public KvSnapshot {
 public:
  explicit QueuedSnapshot(std::unique_ptr<KvSnapshot> base) : base_(std::move(base)) {}

  void Add(const KvEngine::Write& row) {
    rows_[static_cast<std::size_t>(row.family)].insert_or_assign(row.key, row);
  }
  Status Scan(KvEngine::Family family, std::string_view begin, std::string_view end,
              const WriteBehindEngine::Visitor& visit) const override {
    return ScanOverlay(*base_, {family, begin, end}, visit, rows_[static_cast<std::size_t>(family)],
                       [&visit](std::string_view key, const KvEngine::Write& row) {
                         return row.erase || visit(key, row.value);
                       });
  }

 private:
  const std::unique_ptr<KvSnapshot> base_;
  std::array<std::map<std::string, KvEngine::Write, std::less<>>, 2> rows_;
};

}  // namespace

Status WriteBehindEngine::Enqueue(Batch& batch) {
  std::size_t bytes = 0;
  for (const Write& row : batch) bytes += sizeof(row) + row.key.size() + row.value.size();
  if (bytes > kBytesMax) return Apply(batch);
  while (failed_ || size_ >= kBatchesMax || bytes_ + bytes > kBytesMax) {
    COPPICE_RETURN_IF_ERROR(InsertOldest());
  }
  const MutexLock lock(queue_mutex_);
  queue_.push_back({std::exchange(batch, {}), bytes});
  bytes_ += bytes;
  ++size_;
  if (spent_.empty()) return OkStatus();
  batch = std::move(spent_.back());
  spent_.pop_back();
  return OkStatus();
}

Status WriteBehindEngine::Drain() const {
  for (std::size_t left = size_; left > 0; --left) COPPICE_RETURN_IF_ERROR(InsertOldest());
  return OkStatus();
}

Status WriteBehindEngine::InsertOldest() const {
  Batch inserted;  // declared first: freed once the locks are gone
  const MutexLock inserting(insert_mutex_);
  // The disk's state is in doubt, and a retry that succeeds would hide that.
  if (failure_.code() == StatusCode::kInternal || failure_.code() == StatusCode::kDataLoss) {
    return failure_;
  }
  std::span<const Write> rows;
  {
    const ReaderLock lock(queue_mutex_);
    if (queue_.empty()) return OkStatus();
    rows = queue_.front().rows;
  }
  failure_ = base_->Apply(rows);
  failed_ = !failure_.ok();
  COPPICE_RETURN_IF_ERROR(failure_);
  const MutexLock lock(queue_mutex_);
  Queued& oldest = queue_.front();
  (oldest.bytes <= kSpentBytesMax ? spent_.emplace_back() : inserted) = std::move(oldest.rows);
  bytes_ -= oldest.bytes;
  queue_.pop_front();
  --size_;
  return OkStatus();
}

Status WriteBehindEngine::Apply(std::span<const Write> batch) {
  COPPICE_RETURN_IF_ERROR(Drain());
  return base_->Apply(batch);
}

Status WriteBehindEngine::ApplyLarge(const LargeBatch& batch, bool& flushed) {
  COPPICE_RETURN_IF_ERROR(Drain());
  return base_->ApplyLarge(batch, flushed);
}

Status WriteBehindEngine::Get(Family family, std::string_view key, std::string& value) const {
  if (size_ == 0 || COPPICE_MUTANT(kReadPastQueue)) return base_->Get(family, key, value);
  // Queued rows of this family are new, so one that the engine has is current.
  if (family == Family::kRev && base_->Get(family, key, value).ok()) return OkStatus();
  if (!Drain().ok()) {
    const ReaderLock lock(queue_mutex_);
    const Write* newest = nullptr;
    for (const Queued& batch : queue_) {
      for (const Write& row : batch.rows) {
        if (row.family == family && row.key == key) newest = &row;
      }
    }
    if (newest != nullptr) {
      value = newest->value;
      return newest->erase ? MakeStatus(StatusCode::kNotFound, "no such row") : OkStatus();
    }
  }
  return base_->Get(family, key, value);
}

Status WriteBehindEngine::Scan(Family family, std::string_view begin, std::string_view end,
                               const Visitor& visit) const {
  if (COPPICE_MUTANT(kReadPastQueue) || Drain().ok()) return base_->Scan(family, begin, end, visit);
  return TakeSnapshot()->Scan(family, begin, end, visit);
}

std::unique_ptr<KvSnapshot> WriteBehindEngine::TakeSnapshot() const {
  if (Drain().ok()) return base_->TakeSnapshot();
  // The oldest batch may be inserted meanwhile. It is then in both parts, with the same result.
  const ReaderLock lock(queue_mutex_);
  auto snapshot = std::make_unique<QueuedSnapshot>(base_->TakeSnapshot());
  for (const Queued& batch : queue_) {
    for (const Write& row : batch.rows) snapshot->Add(row);
  }
  return snapshot;
}

Status WriteBehindEngine::DrainAndFlush(Status (KvEngine::*flush)()) {
  Status status = COPPICE_MUTANT(kFlushPastQueue) ? OkStatus() : Drain();
  if (status.code() == StatusCode::kUnavailable ||
      status.code() == StatusCode::kResourceExhausted) {
    COPPICE_RETURN_IF_ERROR((*base_.*flush)());  // which ends a stall
    status = Drain();
  }
  return status.ok() ? (*base_.*flush)() : status;
}

void WriteBehindEngine::ReleaseMemory() {
  const MutexLock inserting(insert_mutex_);
  base_->ReleaseMemory();
  const MutexLock lock(queue_mutex_);
  spent_.clear();
}

StatusOr<std::unique_ptr<Checkpoint>> WriteBehindEngine::TakeCheckpoint() {
  if (!Drain().ok()) COPPICE_RETURN_IF_ERROR(Flush());
  return base_->TakeCheckpoint();
}

EngineFigures WriteBehindEngine::TakeFigures() {
  auto* const measured = dynamic_cast<MeasuredEngine*>(base_.get());
  return measured == nullptr ? EngineFigures() : measured->TakeFigures();
}

}  // namespace coppice::mvcc
