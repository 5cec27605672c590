#include <algorithm>
#include <iterator>
#include <utility>
#include <vector>

#include "common/mvcc/kvs_builder.h"
#include "common/mvcc/reader.h"

namespace coppice::mvcc {
namespace {

// False: the read is to stop.
bool Emit(const ReadState& state, const RangeOp& op, const Version& version, RangeResult& out) {
  RecordPtr loaded;
  const Record* const record =
      op.keys_only ? FetchHead(state, version, loaded) : Fetch(state, version, loaded);
  if (record == nullptr) return false;
  const std::string_view shown = op.keys_only ? record->encoded_without_value() : record->encoded();
  if (state.effort != nullptr && !state.effort->Copied(shown.size())) return false;
  AppendFramed(out.kvs, kKvsTag, shown);
  return true;
}

void ReadSingle(const ReadState& state, const RangeOp& op, Revision revision, RangeResult& out) {
  const Slot* slot = Find(*state.root, op.range.begin);
  if (slot == nullptr) return;
  const Version version = VersionAt(*slot, revision);
  if (!version.exists) return;
  out.count = 1;
  Emit(state, op, version, out);
}

void ReadOldest(const ReadState& state, const RangeOp& op, RangeResult& out) {
  out.count = CountRange(state, op.range, state.revision);
  out.more = out.count > 1;
  if (out.count == 0 || !state.Spend(std::min(out.count, kOldestSteps))) return;
  const Record* const oldest = OldestOf(*state.root, op.range);
  Emit(state, op, {oldest, oldest->id(), true}, out);
}

// A key that is deleted now may have existed at an older revision.
Iterator CandidatesOf(const ReadState& state, const RangeOp& op, Revision revision) {
  if (revision != state.revision) return Iterator(*state.root);
  return Iterator::Live(*state.root,
                        op.max_create_revision == 0 ? kNoneCreated : op.max_create_revision);
}

void ReadInOrder(const ReadState& state, const RangeOp& op, Revision revision, RangeResult& out) {
  KvsBuilder rest(state, op.keys_only, out.kvs);  // from the first superseded version on
  Iterator it = CandidatesOf(state, op, revision);
  for (it.Seek(op.range.begin); it.valid() && !Beyond(op.range, it.key()); it.Next()) {
    if (!state.Spend(1)) return;
    const Version version = VersionAt(it.slot(), revision);
    if (!version.exists) continue;
    if (op.limit > 0 && out.count >= op.limit) {
      out.more = true;
      out.count = CountRange(state, op.range, revision);
      break;
    }
    const bool direct = version.record != nullptr && rest.empty();
    if (!(direct ? Emit(state, op, version, out) : rest.Add(it.slot(), version))) return;
    ++out.count;
  }
  if (!rest.empty()) rest.Flush();
}

bool Less(SortTarget target, const Record& a, const Record& b) {
  switch (target) {
    case SortTarget::kKey:
      return a.key() < b.key();
    case SortTarget::kVersion:
      return a.version() < b.version();
    case SortTarget::kCreate:
      return a.create_revision() < b.create_revision();
    case SortTarget::kMod:
      return a.mod_revision() < b.mod_revision();
    case SortTarget::kValue:
      return a.value() < b.value();
  }
  return false;
}

// A stable merge sort that counts its steps, so that a long one can be stopped between them.
template <typename Before>
bool Sort(const ReadState& state, std::vector<const Record*>& records, std::int64_t compare_steps,
          Before before) {
  constexpr std::ptrdiff_t kRun = 1024;
  const std::ptrdiff_t size = std::ssize(records);
  const auto at = [&](std::ptrdiff_t i) { return records.begin() + std::min(i, size); };
  for (std::ptrdiff_t i = 0; i < size; i += kRun) {
    if (!state.Spend(std::min(kRun, size) * compare_steps)) return false;
    std::stable_sort(at(i), at(i + kRun), before);
  }
  for (std::ptrdiff_t width = kRun; width < size; width *= 2) {
    for (std::ptrdiff_t i = 0; i + width < size; i += 2 * width) {
      if (!state.Spend(width * compare_steps)) return false;
      std::inplace_merge(at(i), at(i + width), at(i + 2 * width), before);
    }
  }
  return true;
}

// Of comparing two of the records: values may be long, and equal up to their ends.
std::int64_t CompareSteps(const RangeOp& op, const std::vector<const Record*>& records) {
  if (op.sort_target != SortTarget::kValue || records.empty()) return 1;
  std::size_t bytes = 0;
  for (const Record* record : records) bytes += record->value_size();
  return static_cast<std::int64_t>(1 + bytes / records.size() / 1024);
}

void EmitAll(const ReadState& state, const RangeOp& op, const std::vector<const Record*>& records,
             RangeResult& out) {
  std::size_t size = 0;
  for (const Record* record : records) {
    size +=
        FramedSize(op.keys_only ? record->encoded_without_value().size() : record->encoded_size());
  }
  // Held before it is there.
  if (state.effort != nullptr && !state.effort->Copied(size)) return;
  out.kvs.reserve(out.kvs.size() + size);
  for (const Record* record : records) {
    if (!state.Spend(1)) return;
    RecordPtr loaded;
    const Record* const shown = op.keys_only ? record : WithValue(state, *record, loaded);
    if (shown == nullptr) return;
    AppendFramed(out.kvs, kKvsTag,
                 op.keys_only ? shown->encoded_without_value() : shown->encoded());
  }
}

// Selection keeps the first `limit` records that pass the op's filters, in the op's order. It sorts
// and cuts as it grows, so most records cost one comparison.
class Selection {
 public:
  Selection(const ReadState& state, const RangeOp& op) : state_(state), op_(op) {}

  // Versions arrive in key order, which decides ties. False: the read is to stop.
  bool Take(const Version& version) {
    const bool by_value = op_.sort_target == SortTarget::kValue;
    RecordPtr row;
    const Record* const record =
        by_value ? Fetch(state_, version, row) : FetchHead(state_, version, row);
    if (record == nullptr) return false;
    if (!Passes(op_, *record)) return true;
    if (last_ != nullptr && !Before(record, last_)) {
      return !by_value || state_.Spend(static_cast<std::int64_t>(record->value_size() / 1024));
    }
    records_.push_back(record);
    std::size_t size = sizeof(void*);
    if (row != nullptr) {
      size += record->footprint();
      loaded_.push_back(std::move(row));
    }
    if (state_.effort != nullptr && !state_.effort->Copied(size)) return false;
    return op_.limit <= 0 || std::ssize(records_) / 2 < std::max(op_.limit, kCutMin) || Cut();
  }

  // Sorts the records and drops those beyond the limit. False: the read is to stop.
  bool Cut() {
    const auto before = [this](const Record* a, const Record* b) { return Before(a, b); };
    if (!Sort(state_, records_, CompareSteps(op_, records_), before)) return false;
    if (op_.limit > 0 && std::ssize(records_) > op_.limit) {
      records_.resize(static_cast<std::size_t>(op_.limit));
      last_ = records_.back();
    }
    return true;
  }

  const std::vector<const Record*>& records() const { return records_; }
  bool more() const { return last_ != nullptr; }

 private:
  static constexpr std::int64_t kCutMin = 8;  // so that a sort is worth its allocation

  bool Before(const Record* a, const Record* b) const {
    return op_.sort_order == SortOrder::kDescend ? Less(op_.sort_target, *b, *a)
                                                 : Less(op_.sort_target, *a, *b);
  }

  const ReadState& state_;
  const RangeOp& op_;
  std::vector<const Record*> records_;  // heads too, unless they are ordered by their values
  std::vector<RecordPtr> loaded_;       // keeps those that the tree does not
  const Record* last_ = nullptr;        // of those kept, once some were dropped
};

// A filter or another order.
void ReadSorted(const ReadState& state, const RangeOp& op, Revision revision, RangeResult& out) {
  const bool cut_first = op.limit > 0 && ReadsOnlyLimit(op);
  Selection selection(state, op);
  Iterator it = CandidatesOf(state, op, revision);
  for (it.Seek(op.range.begin); it.valid() && !Beyond(op.range, it.key()); it.Next()) {
    if (!state.Spend(1)) return;
    const Version version = VersionAt(it.slot(), revision);
    if (!version.exists) continue;
    if (cut_first && out.count > op.limit) break;
    ++out.count;
    if (!selection.Take(version)) return;
  }
  out.count = CountRange(state, op.range, revision);
  if (!selection.Cut()) return;
  out.more = selection.more();
  EmitAll(state, op, selection.records(), out);
}

}  // namespace

bool Passes(const RangeOp& op, const Record& record) {
  const Revision mod = record.mod_revision();
  const Revision create = record.create_revision();
  return (op.max_mod_revision == 0 || mod <= op.max_mod_revision) &&
         (op.min_mod_revision == 0 || mod >= op.min_mod_revision) &&
         (op.max_create_revision == 0 || create <= op.max_create_revision) &&
         (op.min_create_revision == 0 || create >= op.min_create_revision);
}

Error ReadRange(const ReadState& state, const RangeOp& op, RangeResult& out) {
  out.revision = state.revision;
  out.count = 0;
  out.more = false;
  Revision revision = 0;
  if (const Error error = AdmitRevision(state, op.revision, revision); error != Error::kNone) {
    return error;
  }
  if (op.range.Empty() || !state.Spend(kSeekSteps)) return Error::kNone;
  if (revision != state.revision && !op.range.SingleKey() &&
      UnchangedSince(*state.root, op.range, revision)) {
    revision = state.revision;
  }
  if (op.count_only) {
    out.count = CountRange(state, op.range, revision);
  } else if (revision == state.revision && AsksForOldest(op)) {
    ReadOldest(state, op, out);
  } else if (!InKeyOrder(op)) {
    ReadSorted(state, op, revision, out);
  } else if (op.range.SingleKey()) {
    ReadSingle(state, op, revision, out);
  } else {
    ReadInOrder(state, op, revision, out);
  }
  return Error::kNone;
}

}  // namespace coppice::mvcc
