#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "common/mvcc/engine_figures.h"
#include "common/mvcc/kv_engine.h"
#include "common/mvcc/mutex.h"

namespace coppice::mvcc {

// WriteBehindEngine puts a bounded queue before another engine, so that a second thread can do the
// inserts (ADR 0058). Every call behaves as if the queued batches had been applied, except that
// ScanWhileCheap ends before them. No call depends on that thread: one that needs the queue empty
// drains it itself. Thread: as KvEngine says.
class WriteBehindEngine final : public KvEngine, public MeasuredEngine {
 public:
  static constexpr std::size_t kBatchesMax = 8;
  static constexpr std::size_t kBytesMax = 4U << 20;
  using Batch = std::vector<Write>;
  using Visitor = std::function<bool(std::string_view, std::string_view)>;

  explicit WriteBehindEngine(std::unique_ptr<KvEngine> base) : base_(std::move(base)) {}

  Status Enqueue(Batch& batch) override;
  Status Drain() const override;

  Status Apply(std::span<const Write> batch) override;
  Status ApplyLarge(const LargeBatch& batch, bool& flushed) override;
  bool Stalled() const override { return base_->Stalled(); }
  Status Get(Family family, std::string_view key, std::string& value) const override;
  Status Scan(Family family, std::string_view begin, std::string_view end,
              const Visitor& visit) const override;
  void ScanWhileCheap(std::string_view begin, const Visitor& visit) const override {
    base_->ScanWhileCheap(begin, visit);  // queued rows come after those of the engine
  }
  std::unique_ptr<KvSnapshot> TakeSnapshot() const override;
  Status Flush() override { return DrainAndFlush(&KvEngine::Flush); }
  Status TryFlush() override { return DrainAndFlush(&KvEngine::TryFlush); }
  Status Defragment() override { return base_->Defragment(); }
  void StopCompacting() override { base_->StopCompacting(); }
  std::uint64_t DiskBytes() const override { return base_->DiskBytes() + bytes_; }
  void ReleaseMemory() override;
  std::string FileFormat() const override { return base_->FileFormat(); }
  StatusOr<std::unique_ptr<Checkpoint>> TakeCheckpoint() override;
  Status VerifyChecksums() const override { return base_->VerifyChecksums(); }
  EngineFigures TakeFigures() override;

 private:
  struct Queued {
    Batch rows;
    std::size_t bytes = 0;
  };

  Status InsertOldest() const;
  Status DrainAndFlush(Status (KvEngine::*flush)());

  const std::unique_ptr<KvEngine> base_;

  // Held during an insert from the queue, and taken before queue_mutex_. The store's writer does
  // not need it while the queue is empty, since no other thread adds to the queue.
  mutable Mutex insert_mutex_;
  mutable Status failure_ ABSL_GUARDED_BY(insert_mutex_);  // of the last insert
  mutable std::atomic<bool> failed_{false};

  mutable Mutex queue_mutex_;
  // A batch leaves only after its insert.
  mutable std::deque<Queued> queue_ ABSL_GUARDED_BY(queue_mutex_);
  mutable std::vector<Batch> spent_ ABSL_GUARDED_BY(queue_mutex_);  // for Enqueue to give back
  mutable std::atomic<std::size_t> size_{0};                        // of the queue
  mutable std::atomic<std::size_t> bytes_{0};
};

}  // namespace coppice::mvcc
