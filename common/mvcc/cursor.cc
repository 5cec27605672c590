#include "common/mvcc/cursor.h"

#include <algorithm>
#include <utility>

#include "common/base/check.h"

namespace coppice::mvcc {
namespace {

// Of one step on keys that do not belong to the answer.
constexpr int kStepKeysMax = 4096;

// What the newest keys had at one revision, in key order. For a plain range the tree's sums tell
// the size beforehand; with a filter, or without values, a first walk over the records does. The
// answer is then taken from the records step by step.
class KeyCursor final : public RangeCursor {
 public:
  KeyCursor(const StoreState& store, ViewPtr view, const RangeOp& op, Effort* effort)
      : store_(store),
        op_(op),
        revision_(view->revision),
        view_(std::move(view)),
        it_(Iterator::Live(*static_cast<const Inner*>(view_->root))) {
    const ReadState state = store_.StateOf(*view_, effort);
    const Rank extent = Extent(*state.root, op_.range);
    count_ = extent.live;
    if (op_.filtered() || op_.keys_only) {
      Measure(state);
    } else {
      left_ = op_.limit > 0 ? std::min(op_.limit, count_) : count_;
      more_ = left_ < count_;
      bytes_ = BytesOf(*state.root, op_, extent);
    }
    it_.Seek(op_.range.begin);
  }

  Error error() const override { return error_; }
  std::int64_t count() const override { return count_; }
  bool more() const override { return more_; }
  std::size_t bytes() const override { return bytes_; }
  Revision revision() const override { return revision_; }

  bool Next(std::size_t budget, std::string& out) override {
    const ReadFailure reads;
    if (view_ != nullptr) return Walk(store_.StateOf(*view_), it_, budget, reads, out);
    const ViewTable::Guest guest = store_.Visit();
    const ReadState state = store_.StateOf(guest.view());
    if (revision_ < state.compact_revision) {
      error_ = Error::kCompacted;
      return false;
    }
    Iterator it(*state.root);
    it.Seek(next_);
    const bool more = Walk(state, it, budget, reads, out);
    if (more) next_ = it.key();
    return more;
  }

  void LetGo() override {
    if (view_ == nullptr) return;
    if (left_ > 0) next_ = it_.key();
    view_ = nullptr;
  }

 private:
  void Measure(const ReadState& state) {
    for (it_.Seek(op_.range.begin); it_.valid() && !Beyond(op_.range, it_.key()); it_.Next()) {
      if (!state.Spend(1)) return;
      if (!Passes(op_, *it_.slot().record)) continue;
      if (op_.limit > 0 && left_ == op_.limit) {
        more_ = true;
        return;
      }
      ++left_;
      const Record& record = *it_.slot().record;
      bytes_ +=
          FramedSize(op_.keys_only ? record.encoded_without_value().size() : record.encoded_size());
    }
  }

  bool Walk(const ReadState& state, Iterator& it, std::size_t budget, const ReadFailure& reads,
            std::string& out) {
    const std::size_t until = out.size() + budget;
    for (int keys = 0; left_ > 0 && out.size() < until && keys < kStepKeysMax; it.Next(), ++keys) {
      COPPICE_CHECK(it.valid(), "a cursor finds as many keys as it counted");
      const Version version = VersionAt(it.slot(), revision_);
      if (!version.exists) continue;
      RecordPtr old;
      const Record* record = FetchHead(state, version, old);
      if (!reads.status().ok()) break;
      if (!Passes(op_, *record)) continue;
      RecordPtr loaded;
      if (!op_.keys_only) record = WithValue(state, *record, loaded);
      if (!reads.status().ok()) break;
      AppendFramed(out, kKvsTag,
                   op_.keys_only ? record->encoded_without_value() : record->encoded());
      --left_;
    }
    error_ = reads.Or(Error::kNone);
    if (error_ != Error::kNone) return false;
    COPPICE_CHECK(left_ == 0 || it.valid(), "a cursor finds as many keys as it counted");
    return left_ > 0;
  }

  const StoreState& store_;
  const RangeOp op_;
  const Revision revision_;
  ViewPtr view_;      // null once it was given back
  Iterator it_;       // of the view
  std::string next_;  // without one: the key to go on with
  std::int64_t count_ = 0;
  std::int64_t left_ = 0;
  bool more_ = false;
  std::size_t bytes_ = 0;
  Error error_ = Error::kNone;
};

// What has to be looked at in full before the first byte is known: another order, or a revision of
// which records have to be read from the engine.
class BufferedCursor final : public RangeCursor {
 public:
  BufferedCursor(const ReadState& state, const RangeOp& op)
      : revision_(state.revision), error_(ReadAll(state, op, result_)) {}

  Error error() const override { return error_; }
  std::int64_t count() const override { return result_.count; }
  bool more() const override { return result_.more; }
  std::size_t bytes() const override { return result_.kvs.size(); }
  Revision revision() const override { return revision_; }

  bool Next(std::size_t budget, std::string& out) override {
    const std::size_t size = std::min(budget, result_.kvs.size() - given_);
    out.append(result_.kvs, given_, size);
    given_ += size;
    return given_ < result_.kvs.size();
  }
  void LetGo() override {}  // it has no view

 private:
  static Error ReadAll(const ReadState& state, const RangeOp& op, RangeResult& out) {
    const ReadFailure reads;
    return reads.Or(ReadRange(state, op, out));
  }

  const Revision revision_;
  RangeResult result_;
  const Error error_;
  std::size_t given_ = 0;
};

bool SeesNewestState(const ReadState& state, const RangeOp& op) {
  Revision revision = 0;
  return AdmitRevision(state, op.revision, revision) == Error::kNone &&
         (revision == state.revision || UnchangedSince(*state.root, op.range, revision));
}

}  // namespace

std::unique_ptr<RangeCursor> NewCursor(const StoreState& store, ViewPtr view, const RangeOp& op,
                                       Effort* effort) {
  const ReadState state = store.StateOf(*view, effort);
  const bool by_key = op.sort_target == SortTarget::kKey && op.sort_order != SortOrder::kDescend;
  if (by_key && !op.count_only && SeesNewestState(state, op)) {
    return std::make_unique<KeyCursor>(store, std::move(view), op, effort);
  }
  return std::make_unique<BufferedCursor>(state, op);
}

RangeCost Estimate(const StoreState& store, const ReadView& view, const RangeOp& op) {
  const auto& root = *static_cast<const Inner*>(view.root);
  const Rank extent = Extent(root, op.range);
  const bool latest = SeesNewestState(store.StateOf(view), op);
  if (latest && AsksForOldest(op)) {
    const Record* const oldest = OldestOf(root, op.range);
    return {std::min(extent.live, kOldestSteps), oldest == nullptr ? 0 : FramedSize(*oldest)};
  }
  RangeCost cost{extent.live, extent.bytes};
  if (!InKeyOrder(op)) return cost;
  cost.bytes = BytesOf(root, op, extent);
  cost.plain = latest && !op.keys_only;
  if (op.limit > 0) cost.keys = std::min(cost.keys, op.limit);
  return cost;
}

}  // namespace coppice::mvcc
