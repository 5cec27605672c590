#pragma once

#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "common/mvcc/apply.h"
#include "common/mvcc/cost.h"
#include "common/mvcc/cursor.h"
#include "common/mvcc/hash.h"
#include "common/mvcc/history.h"
#include "common/mvcc/store.h"
#include "common/mvcc/store_state.h"

namespace coppice::mvcc {

// StoreImpl applies entries and serves reads, and owns the other parts of a store. See store.h.
class StoreImpl final : public Store {
 public:
  StoreImpl(std::unique_ptr<GenerationImpl> first, const StoreOptions& options)
      : state_(std::move(first), options) {}

  Snapshots& snapshots() override { return snapshots_; }
  const Snapshots& snapshots() const override { return snapshots_; }
  Upkeep& upkeep() override { return upkeep_; }
  const Upkeep& upkeep() const override { return upkeep_; }

  Status Apply(const ApplyInput& input, ApplyOutput& out) override;
  void PublishFresh(Time fresh_as_of) override { state_.views().PublishFresh(fresh_as_of); }
  StatusOr<std::string> GetMeta(std::string_view key) const override;
  Status ScanMeta(
      std::string_view prefix,
      const std::function<void(std::string_view, std::string_view)>& visit) const override {
    return state_.Newest()->ScanMeta(prefix, visit);
  }
  bool AlarmActive(AlarmType type) const override { return state_.AlarmActive(type); }
  std::vector<std::pair<NodeId, AlarmType>> Alarms() const override { return state_.Alarms(); }

  const ReadView& View(int loop) const override { return state_.views().Acquire(loop); }
  void Visit(const std::function<void(const ReadView&)>& visit) const override {
    visit(state_.Visit().view());
  }
  void Quiesce(int loop, bool blocking) override { state_.views().Quiesce(loop, blocking); }
  ViewPtr Pin(int loop) const override { return StoreState::Keep(state_.views().Acquire(loop)); }
  Error Range(const ReadView& view, const RangeOp& op, RangeResult& out,
              Effort* effort) const override;
  void Warm(const ReadView& view, std::span<const std::string_view> keys) const override {
    mvcc::Warm(*static_cast<const Inner*>(view.root), keys);
  }
  std::unique_ptr<RangeCursor> NewCursor(ViewPtr view, const RangeOp& op,
                                         Effort* effort) const override {
    return mvcc::NewCursor(state_, std::move(view), op, effort);
  }
  RangeCost Estimate(const ReadView& view, const RangeOp& op) const override {
    return mvcc::Estimate(state_, view, op);
  }
  Error ReadTxn(const ReadView& view, const TxnOp& txn, TxnResult& out,
                Effort* effort) const override;
  CommandCost CostOf(const ReadView& view, const Command& command) const override;
  Revision RingFirst() const override { return state_.Visit().view().generation->ring.First(); }
  bool EventsFrom(Revision from, std::size_t max, std::vector<EventBatchPtr>& out) const override {
    return state_.Visit().view().generation->ring.From(from, max, out);
  }
  Error ScanHistory(Revision from, Revision to, std::size_t rows_max, bool with_prev,
                    std::vector<EventBatchPtr>& out, Revision& next,
                    const HistoryLimit& limit) const override {
    return mvcc::ScanHistory(state_, from, to, rows_max, with_prev, out, next, limit);
  }
  Error LookUpHistory(const RangeHistoryOp& op, Revision to, std::size_t rows_max,
                      RangeHistory& out, const HistoryLimit& limit) const override {
    return mvcc::LookUpHistory(state_, op, to, rows_max, out, limit);
  }
  Revision LastChange(const KeyRange& range, Revision from, Revision through) const override {
    return mvcc::LastChange(state_, range, from, through);
  }
  Error LoadPredecessors(std::vector<EventBatchPtr>& batches,
                         const HistoryLimit& limit) const override {
    return mvcc::LoadPredecessors(state_, batches, limit);
  }
  Error HashKv(const HashOp& op, Effort* effort, HistoryHash& out) const override {
    return hasher_.HashKv(op, effort, out);
  }
  std::uint64_t DiskBytes() const override { return state_.Newest()->engine->DiskBytes(); }
  std::uint64_t HistoryBytes() const override {
    return state_.Visit().view().generation->history_bytes;
  }
  std::uint64_t KeyCount() const override {
    return static_cast<std::uint64_t>(Total(state_.Visit().view().tree()).live);
  }
  std::uint64_t ValueBytes() const override;
  ValueFigures Values() const override {
    return {state_.Visit().view().value_bytes, state_.recalls().count()};
  }
  MemoryUse Memory() const override { return state_.Visit().view().memory; }
  std::string MemoryShortage() const override;
  std::shared_ptr<KvEngine> engine() override {
    const std::shared_ptr<GenerationImpl> newest = state_.Newest();
    return {newest, newest->engine.get()};
  }

 private:
  StatusOr<std::size_t> Execute(const ApplyInput& input, BatchWriter& batch, ApplyOutput& out);
  bool HasMemoryFor(const Command& command, const BatchWriter& batch, bool is_short);
  Status Write(BatchWriter& batch, bool behind);
  void Rollback(BatchWriter& batch, ApplyOutput& out);

  StoreState state_;
  Hasher hasher_{state_};
  Snapshots snapshots_{state_, hasher_};
  Upkeep upkeep_{state_, hasher_};
  RowBuffers row_buffers_;  // Thread: the writer
};

}  // namespace coppice::mvcc
