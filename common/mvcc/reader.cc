#include "common/mvcc/reader.h"

#include <algorithm>
#include <cstring>
#include <iterator>

#include "common/base/coding.h"
#include "common/mvcc/values.h"

namespace coppice::mvcc {

Version VersionAt(const Slot& slot, Revision revision) {
  if (slot.record->mod_revision() <= revision) {
    return {slot.record, slot.record->id(), !slot.record->tombstone()};
  }
  return VersionBefore(slot, {revision + 1, 0});
}

Version VersionBefore(const Slot& slot, RowId id) {
  if (slot.record->id() < id) return {slot.record, slot.record->id(), !slot.record->tombstone()};
  Superseded scratch{};
  const auto items = slot.older.items(scratch);
  const auto after =
      std::lower_bound(items.begin(), items.end(), id,
                       [](const Superseded& version, RowId at) { return version.id() < at; });
  if (after == items.begin()) return {};
  const Superseded& found = *std::prev(after);
  return {nullptr, found.id(), !found.tombstone(),
          static_cast<std::uint32_t>(found.encoded_size())};
}

namespace {

const Record* ReadRow(const ReadState& state, RowId id, RecordPtr& loaded) {
  if (state.effort != nullptr && !state.effort->MayReadRow()) return nullptr;
  loaded = state.rows.Get(id);
  return loaded.get();
}

}  // namespace

const Record* WithValue(const ReadState& state, const Record& record, RecordPtr& loaded) {
  if (record.has_value()) [[likely]] {
    record.MarkUsed();
    return &record;
  }
  const Record* const whole = ReadRow(state, record.id(), loaded);
  // A row that cannot be read has a tombstone in its place.
  const bool read = whole != nullptr && !whole->tombstone();
  if (read && state.recalls != nullptr) state.recalls->Add(record, loaded);
  return whole;
}

const Record* Fetch(const ReadState& state, const Version& version, RecordPtr& loaded) {
  if (version.record != nullptr) return WithValue(state, *version.record, loaded);
  return ReadRow(state, version.id, loaded);
}

const Record* FetchHead(const ReadState& state, const Version& version, RecordPtr& loaded) {
  return version.record != nullptr ? version.record : ReadRow(state, version.id, loaded);
}

Error AdmitRevision(const ReadState& state, Revision asked, Revision& revision) {
  if (asked > state.revision) return Error::kFutureRevision;
  revision = asked <= 0 ? state.revision : asked;
  return revision < state.compact_revision ? Error::kCompacted : Error::kNone;
}

Rank Extent(const Inner& root, const KeyRange& range) {
  if (range.Empty()) return {};
  if (range.SingleKey()) {
    const Slot* slot = Find(root, range.begin);
    if (slot == nullptr || slot->record->tombstone()) return {};
    return {1, FramedSize(*slot->record)};
  }
  const Rank low = RankBefore(root, range.begin);
  const Rank high = range.unbounded ? Total(root) : RankBefore(root, range.end);
  return {high.live - low.live, high.bytes - low.bytes};
}

std::uint64_t BytesOf(const Inner& root, const RangeOp& op, const Rank& extent) {
  if (op.limit <= 0 || op.limit >= extent.live) return extent.bytes;
  const Rank before = RankBefore(root, op.range.begin);
  return BytesOfFirst(root, before.live + op.limit) - before.bytes;
}

bool UnchangedSince(const Inner& root, const KeyRange& range, Revision revision) {
  Iterator it = Iterator::ChangedAfter(root, revision);
  for (it.Seek(range.begin); it.valid() && !Beyond(range, it.key()); it.Next()) {
    if (it.slot().record->mod_revision() > revision) return false;
  }
  return true;
}

std::int64_t CountRange(const ReadState& state, const KeyRange& range, Revision revision) {
  if (range.Empty()) return 0;
  const Inner& root = *state.root;
  if (range.SingleKey()) {
    const Slot* const slot = Find(root, range.begin);
    return slot != nullptr && VersionAt(*slot, revision).exists ? 1 : 0;
  }
  std::int64_t count = (range.unbounded ? Total(root).live : CountBefore(root, range.end)) -
                       CountBefore(root, range.begin);
  if (revision == state.revision) return count;
  Iterator it = Iterator::ChangedAfter(root, revision);
  for (it.Seek(range.begin); it.valid() && state.Spend(1); it.Next()) {
    if (it.slot().record->mod_revision() <= revision) continue;
    if (Beyond(range, it.key())) break;
    if (it.live() && it.slot().record->create_revision() <= revision) continue;  // only updated
    count += (VersionAt(it.slot(), revision).exists ? 1 : 0) - (it.live() ? 1 : 0);
  }
  return count;
}

bool InKeyOrder(const RangeOp& op) {
  return !op.filtered() && op.sort_target == SortTarget::kKey &&
         op.sort_order != SortOrder::kDescend;
}

bool ReadsOnlyLimit(const RangeOp& op) {
  return InKeyOrder(op) || (!op.filtered() && op.sort_order == SortOrder::kNone);
}

bool AsksForOldest(const RangeOp& op) {
  return op.limit == 1 && op.sort_target == SortTarget::kCreate &&
         op.sort_order == SortOrder::kAscend && !op.filtered();
}

void AppendFramed(std::string& out, char tag, std::string_view message) {
  char frame[1 + kVarintSizeMax];
  frame[0] = tag;
  const char* end = WriteVarint(frame + 1, message.size());
  out.append(frame, static_cast<std::size_t>(end - frame));
  out.append(message);
}

}  // namespace coppice::mvcc
