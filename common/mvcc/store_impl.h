#pragma once

#include <atomic>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "common/mvcc/apply.h"
#include "common/mvcc/cost.h"
#include "common/mvcc/discarded.h"
#include "common/mvcc/generation.h"
#include "common/mvcc/hash_memory.h"
#include "common/mvcc/mutex.h"
#include "common/mvcc/store.h"
#include "common/mvcc/values.h"
#include "common/mvcc/views.h"

namespace coppice::mvcc {

// See store.h. Spread over store.cc (the writer), history.cc, hash.cc, cursor.cc and compaction.cc.
class StoreImpl final : public Store {
 public:
  StoreImpl(std::unique_ptr<GenerationImpl> first, const StoreOptions& options);

  Status Apply(const ApplyInput& input, ApplyOutput& out) override;
  void PublishFresh(Time fresh_as_of) override;
  Status Flush() override;
  Index flushed() const override { return Index(Visit().view().generation->flushed.load()); }
  std::size_t unflushed_bytes() const override {
    return Visit().view().generation->unflushed_bytes.load();
  }
  Status Defragment() override;
  bool CollectGarbage() override;
  bool Erased() const override {
    return generation_->sweep.done >= generation_->state.compact_revision;
  }
  Revision ErasedThrough() const override { return generation_->sweep.done; }
  bool TrimValues() override;
  void TrimEvents(std::size_t bytes_max) override { generation_->ring.Trim(bytes_max); }
  StatusOr<std::string> GetMeta(std::string_view key) const override;
  Status ScanMeta(
      std::string_view prefix,
      const std::function<void(std::string_view, std::string_view)>& visit) const override {
    return generation_->ScanMeta(prefix, visit);
  }
  bool AlarmActive(AlarmType type) const override;
  std::vector<std::pair<NodeId, AlarmType>> Alarms() const override;

  StatusOr<std::unique_ptr<Generation>> Prepare(std::unique_ptr<KvEngine> engine) const override;
  Status Install(std::unique_ptr<Generation> next) override;
  std::unique_ptr<Generation> TakeRetired() override { return retired_.Take(); }

  const ReadView& View(int loop) const override { return views_.Acquire(loop); }
  void Visit(const std::function<void(const ReadView&)>& visit) const override {
    visit(Visit().view());
  }
  void Quiesce(int loop, bool blocking) override { views_.Quiesce(loop, blocking); }
  ViewPtr Pin(int loop) const override { return Keep(views_.Acquire(loop)); }
  Error Range(const ReadView& view, const RangeOp& op, RangeResult& out,
              Effort* effort) const override;
  void Warm(const ReadView& view, std::span<const std::string_view> keys) const override {
    mvcc::Warm(*static_cast<const Inner*>(view.root), keys);
  }
  std::unique_ptr<RangeCursor> NewCursor(ViewPtr view, const RangeOp& op,
                                         Effort* effort) const override;
  RangeCost Estimate(const ReadView& view, const RangeOp& op) const override;
  Error ReadTxn(const ReadView& view, const TxnOp& txn, TxnResult& out,
                Effort* effort) const override;
  CommandCost CostOf(const ReadView& view, const Command& command) const override;
  Revision RingFirst() const override { return Visit().view().generation->ring.First(); }
  bool EventsFrom(Revision from, std::size_t max, std::vector<EventBatchPtr>& out) const override {
    return Visit().view().generation->ring.From(from, max, out);
  }
  Error ScanHistory(Revision from, Revision to, std::size_t rows_max, bool with_prev,
                    std::vector<EventBatchPtr>& out, Revision& next,
                    const HistoryLimit& limit) const override;
  Error LookUpHistory(const RangeHistoryOp& op, Revision to, std::size_t rows_max,
                      RangeHistory& out, const HistoryLimit& limit) const override;
  Error LoadPredecessors(std::vector<EventBatchPtr>& batches,
                         const HistoryLimit& limit) const override;
  Error HashKv(const HashOp& op, Effort* effort, HistoryHash& out) const override;
  bool HasUnhashedCompactions() const override { return hashes_.HasPending(); }
  void HashCompactions(Effort* effort) override;
  void SkipCompactionHashes() override { hashes_.DropPending(); }
  std::uint64_t DiskBytes() const override { return Newest()->engine->DiskBytes(); }
  std::uint64_t HistoryBytes() const override { return Visit().view().generation->history_bytes; }
  std::uint64_t KeyCount() const override {
    return static_cast<std::uint64_t>(Total(Visit().view().tree()).live);
  }
  std::uint64_t ValueBytes() const override;
  ValueFigures Values() const override { return {Visit().view().value_bytes, recalls_.count()}; }
  MemoryUse Memory() const override { return Visit().view().memory; }
  std::string MemoryShortage() const override;
  std::shared_ptr<KvEngine> engine() override {
    const std::shared_ptr<GenerationImpl> newest = Newest();
    return {newest, newest->engine.get()};
  }

  // For cursors.
  ReadState StateOf(const ReadView& view, Effort* effort = nullptr) const;
  ViewTable::Guest Visit() const { return ViewTable::Guest(views_); }

 private:
  class Hashing;

  // To be kept for longer than a Guest may stay.
  std::shared_ptr<GenerationImpl> Newest() const { return Visit().view().generation; }
  static ViewPtr Keep(const PublishedView& view);  // which is protected now
  void Use(std::shared_ptr<GenerationImpl> generation);
  void Publish(Garbage garbage);
  StatusOr<std::size_t> Execute(const ApplyInput& input, BatchWriter& batch,
                                ApplyOutput& out) const;
  bool HasMemoryFor(const Command& command, const BatchWriter& batch, bool is_short) const;
  void PublishAlarms();
  void NoteCompactions(std::span<const Revision> revisions, Revision previous);
  Error HashCompaction(const HashMemory::Compaction& compaction, Effort* effort) const;

  const StoreOptions options_;
  const Retired retired_;
  std::shared_ptr<GenerationImpl> generation_;  // the newest. Thread: the writer
  mutable ViewTable views_;
  Discarded discarded_;
  RowBuffers row_buffers_;
  mutable Recalls recalls_;
  mutable HashMemory hashes_{options_.compaction_hashes};
  std::size_t rows_written_ = 0;  // since the last TrimValues
  Time fresh_as_of_ = 0;
  MemoryUse memory_;                                // of the newest view
  mutable std::atomic<bool> out_of_memory_{false};  // the next entry does not fit

  mutable Mutex alarms_mutex_;
  std::vector<std::pair<NodeId, AlarmType>> alarms_ ABSL_GUARDED_BY(alarms_mutex_);  // the newest
};

}  // namespace coppice::mvcc
