#include "common/mvcc/history.h"

#include <algorithm>
#include <iterator>
#include <limits>
#include <utility>

#include "common/base/check.h"
#include "common/base/log.h"

namespace coppice::mvcc {
namespace {

bool Exceeds(std::size_t bytes, const HistoryLimit& limit) {
  if (bytes <= limit.revision) return false;
  if (limit.exceeded != nullptr) *limit.exceeded = true;
  return true;
}

// Gathers rows into whole revisions, and stops before the one that would begin at or above the
// limit of rows, or of bytes.
class Gatherer {
 public:
  Gatherer(std::size_t rows_max, const HistoryLimit& limit,
           std::vector<std::shared_ptr<EventBatch>>& out)
      : rows_max_(rows_max), limit_(limit), out_(out) {}

  bool StopsBefore(Revision revision) {
    const bool full = rows_ >= rows_max_ || bytes_ >= limit_.step;
    if (full && out_.back()->revision != revision) stopped_at_ = revision;
    if (full && stopped_at_ == 0 && limit_.exceeded != nullptr &&
        Exceeds(out_.back()->bytes, limit_)) {
      stopped_at_ = revision;
    }
    return stopped_at_ != 0;
  }
  bool Add(RecordPtr record) {
    if (StopsBefore(record->mod_revision())) return false;
    if (out_.empty() || out_.back()->revision != record->mod_revision()) {
      out_.push_back(std::make_shared<EventBatch>());
      out_.back()->revision = record->mod_revision();
      out_.back()->bytes = sizeof(EventBatch);
    }
    ++rows_;
    const std::size_t size = sizeof(Event) + record->footprint();
    out_.back()->bytes += size;
    bytes_ += size;
    out_.back()->events.push_back({std::move(record), nullptr});
    return true;
  }
  Revision stopped_at() const { return stopped_at_; }  // 0: it was not

 private:
  const std::size_t rows_max_;
  const HistoryLimit limit_;
  std::vector<std::shared_ptr<EventBatch>>& out_;
  std::size_t rows_ = 0;
  std::size_t bytes_ = 0;
  Revision stopped_at_ = 0;
};

// What a revision superseded is erased once the store is compacted up to it. etcd then sends no
// prev_kv either.
bool MayBeErased(const ReadState& state, const EventBatch& batch) {
  return batch.revision - 1 < state.compact_revision;
}

void SetPrev(EventBatch& batch, Event& event, RecordPtr prev) {
  batch.bytes += prev->footprint();
  event.prev = std::move(prev);
}

// SupersededPrevs gathers the predecessors that are in the engine only, to read them together.
class SupersededPrevs {
 public:
  void Add(EventBatch& batch, Event& event, const Version& prev) {
    batch.bytes += sizeof(Record) + sizeof(Revision) + prev.superseded_size;  // its footprint
    rows_.push_back({prev.id, events_.size()});
    events_.push_back(&event);
  }
  void Read(const ReadState& state) {
    state.rows.GetMany(rows_, nullptr, [this](std::size_t at, const RecordView& row) {
      events_[at]->prev = Record::Parse(row.encoded, row.fields.id, row.tombstone);
      return true;
    });
  }

 private:
  std::vector<WantedRow> rows_;
  std::vector<Event*> events_;
};

// Where the predecessors of one revision are too much to be in memory together, as after a large
// delete, the last ones come without their values.
void AddPredecessors(const ReadState& state, EventBatch& batch, const HistoryLimit& limit,
                     SupersededPrevs& superseded) {
  if (MayBeErased(state, batch)) return;
  const std::size_t rows_bytes = batch.bytes;
  for (Event& event : batch.events) {
    if (Creates(*event.record)) continue;
    const Slot* slot = Find(*state.root, event.record->key());
    COPPICE_CHECK(slot != nullptr, "a row that is not compacted has its key in the index");
    // The copies of a large delete's tombstones make room for their predecessors.
    if (slot->record->tombstone() && slot->record->id() == event.record->id()) {
      event.record = RecordPtr::Share(slot->record);
    }
    // Before the transaction, whatever else it did with the key.
    const Version before = VersionBefore(*slot, {batch.revision, 0});
    if (!before.exists) continue;
    const bool full = Exceeds(batch.bytes - rows_bytes, limit);
    if (full && limit.exceeded != nullptr) return;
    if (!full && before.record == nullptr) {
      superseded.Add(batch, event, before);
      continue;
    }
    RecordPtr loaded;
    const Record* const prev = Fetch(state, before, loaded);
    if (full && prev->has_value()) {
      loaded = Record::MakeHead(*prev);
      batch.lacks_values = true;
    }
    SetPrev(batch, event, loaded != nullptr ? std::move(loaded) : RecordPtr::Share(prev));
  }
}

// Of as many batches as a step may hold; drops the others. Returns the first one's revision of
// these.
Revision AddPredecessors(const ReadState& state, std::vector<std::shared_ptr<EventBatch>>& batches,
                         const HistoryLimit& limit) {
  SupersededPrevs superseded;
  std::size_t kept = 0;
  for (std::size_t bytes = 0; kept < batches.size() && bytes < limit.step; ++kept) {
    AddPredecessors(state, *batches[kept], limit, superseded);
    bytes += batches[kept]->bytes;
  }
  superseded.Read(state);
  if (kept == batches.size()) return std::numeric_limits<Revision>::max();
  const Revision left_out = batches[kept]->revision;
  batches.resize(kept);
  return left_out;
}

std::shared_ptr<EventBatch> WithPredecessors(const ReadState& state, const EventBatch& batch,
                                             const HistoryLimit& limit) {
  auto whole = std::make_shared<EventBatch>(batch);
  whole->lacks_values = false;
  const bool erased = MayBeErased(state, batch);
  for (Event& event : whole->events) {
    if (event.prev == nullptr || event.prev->has_value()) continue;
    if (erased) {
      event.prev = nullptr;
    } else if (Exceeds(whole->bytes - batch.bytes, limit)) {
      whole->lacks_values = true;
    } else {
      SetPrev(*whole, event, state.rows.Get(event.prev->id()));
    }
  }
  return whole;
}

// OldestRows collects the oldest versions of some keys in [from, limit), in whole revisions. It
// lowers the limit whenever it has more than `rows_max` of them.
class OldestRows {
 public:
  OldestRows(Revision from, Revision limit, std::size_t rows_max)
      : from_(from), limit_(limit), rows_max_(rows_max), trim_at_(2 * rows_max) {}

  void AddKey(const Slot& slot) {
    if (slot.record->mod_revision() < from_) return;
    const RowId newest = slot.record->id();
    if (slot.older != nullptr) {
      Superseded scratch{};
      const auto items = slot.older.items(scratch);
      auto it = std::partition_point(items.begin(), items.end(), [this](const Superseded& version) {
        return version.id().main < from_;
      });
      // The writer may have appended versions that this view does not have.
      for (; it != items.end() && it->id() < newest && it->id().main < limit_; ++it) {
        Add({.id = it->id()});
      }
    }
    if (newest.main < limit_) Add({.record = slot.record, .id = newest});
  }
  const std::vector<Version>& Sorted() {
    std::sort(rows_.begin(), rows_.end(), Earlier);
    return rows_;
  }
  Revision limit() const { return limit_; }

 private:
  static bool Earlier(const Version& a, const Version& b) { return a.id < b.id; }
  void Add(const Version& version) {
    rows_.push_back(version);
    if (rows_.size() < trim_at_) return;
    const auto last = rows_.begin() + static_cast<std::ptrdiff_t>(rows_max_ - 1);
    std::nth_element(rows_.begin(), last, rows_.end(), Earlier);
    limit_ = last->id.main + 1;
    std::erase_if(rows_, [this](const Version& row) { return row.id.main >= limit_; });
    trim_at_ = 2 * rows_.size();
  }

  const Revision from_;
  Revision limit_;
  const std::size_t rows_max_;
  std::size_t trim_at_;
  std::vector<Version> rows_;
};

// Adds the keys of the range that may have changed. False if there are so many that a scan of
// `revisions` is cheaper, or that the walk would keep other readers of history waiting.
bool AddChangedKeys(const Inner& root, const RangeHistoryOp& op, Revision revisions,
                    OldestRows& rows, std::size_t& keys) {
  const auto keys_max =
      static_cast<std::size_t>(std::clamp<Revision>(8 * revisions, 16 << 10, 128 << 10));
  if (op.range.SingleKey()) {
    if (const Slot* const slot = Find(root, op.range.begin)) rows.AddKey(*slot);
    keys = 1;
    return true;
  }
  Iterator it = Iterator::ChangedAfter(root, op.from - 1);
  for (it.Seek(op.range.begin); it.valid() && !Beyond(op.range, it.key()); it.Next()) {
    if (++keys > keys_max) return false;
    rows.AddKey(it.slot());
  }
  return true;
}

}  // namespace

Error LookUpHistory(const StoreState& store, const RangeHistoryOp& op, Revision to,
                    std::size_t rows_max, RangeHistory& out, const HistoryLimit& limit) {
  const ViewTable::Guest guest = store.Visit();
  const ReadState state = store.StateOf(guest.view());
  out = {.next = op.from};
  if (op.from < state.compact_revision) return Error::kCompacted;
  to = std::min(to, state.revision);
  if (op.from > to) return Error::kNone;
  rows_max = std::max<std::size_t>(rows_max, 1);
  OldestRows found(op.from, to + 1, rows_max);
  if (!AddChangedKeys(*state.root, op, to + 1 - op.from, found, out.keys)) {
    out.scan_instead = true;
    out.scan_rows = static_cast<std::uint64_t>(to + 1 - op.from);
    return Error::kNone;
  }

  std::vector<std::shared_ptr<EventBatch>> batches;
  Gatherer gatherer(rows_max, limit, batches);
  const ReadFailure reads;
  std::uint64_t revision_rows = 0;  // a row lies in the middle of its revision, on average
  for (const Version& version : found.Sorted()) {
    if (gatherer.StopsBefore(version.id.main)) break;
    const bool in_memory = version.record != nullptr && version.record->has_value();
    RecordPtr record = in_memory ? RecordPtr::Share(version.record) : state.rows.Get(version.id);
    if (!reads.status().ok()) return reads.Or(Error::kNone);
    gatherer.Add(std::move(record));
    ++out.rows;
    revision_rows += 2 * std::uint64_t{version.id.sub} + 1;
  }
  out.next = gatherer.stopped_at() != 0 ? gatherer.stopped_at() : found.limit();
  if (op.with_prev) out.next = std::min(out.next, AddPredecessors(state, batches, limit));
  if (!reads.status().ok()) return reads.Or(Error::kNone);
  out.scan_rows = static_cast<std::uint64_t>(out.next - op.from) *
                  (out.rows == 0 ? 1 : revision_rows / out.rows);
  for (auto& batch : batches) out.batches.push_back(store.discarded().Share(std::move(batch)));
  return Error::kNone;
}

Error ScanHistory(const StoreState& store, Revision from, Revision to, std::size_t rows_max,
                  bool with_prev, std::vector<EventBatchPtr>& out, Revision& next,
                  const HistoryLimit& limit) {
  const ViewTable::Guest guest = store.Visit();
  const ReadState state = store.StateOf(guest.view());
  if (from < state.compact_revision) return Error::kCompacted;
  to = std::min(to, state.revision);
  next = std::max(from, to + 1);
  if (from > to) return Error::kNone;

  std::vector<std::shared_ptr<EventBatch>> batches;
  Gatherer gatherer(std::max<std::size_t>(rows_max, 1), limit, batches);
  bool malformed = false;
  const Status status =
      guest.view().rows->Scan(KvEngine::Family::kRev, RowKey({from, 0}), RowKey({to + 1, 0}),
                              [&](std::string_view key, std::string_view value) {
                                RowId id;
                                RecordPtr record;
                                if (ParseRowKey(key, id)) record = ParseRow(id, value);
                                malformed = record == nullptr;
                                return !malformed && gatherer.Add(std::move(record));
                              });
  if (!status.ok() || malformed) {
    const Status why =
        malformed ? MakeStatus(StatusCode::kDataLoss, "a row of it is malformed") : status;
    COPPICE_LOG(kError, "history from revision {} on cannot be read: {}", from, MessageOf(why));
    return ReadErrorOf(why);
  }
  if (gatherer.stopped_at() != 0) next = gatherer.stopped_at();
  const ReadFailure reads;
  if (with_prev) next = std::min(next, AddPredecessors(state, batches, limit));
  if (!reads.status().ok()) return reads.Or(Error::kNone);
  for (auto& batch : batches) out.push_back(store.discarded().Share(std::move(batch)));
  return Error::kNone;
}

// A sweep keeps each key's last version through its compaction, or records that it was a delete.
// It records that before a view lacks the tombstone, so the table is read after the view is taken.
Revision LastChange(const StoreState& store, const KeyRange& range, Revision from,
                    Revision through) {
  constexpr int kVisitedKeysMax = 32 << 10;  // about half a millisecond
  // Once a change is found, a later one only saves a proxy from asking again.
  constexpr int kVisitedKeysMaxIfChanged = 2 << 10;
  const ViewTable::Guest guest = store.Visit();
  const PublishedView& view = guest.view();
  if (view.revision < through) return through;
  // A version through the view's compaction may hide an erased one.
  const Revision hiding = std::max(through, view.compact_revision);
  Revision last = std::max(view.delete_floor, view.generation->deletes.Newest(range));
  Iterator it = Iterator::ChangedAfter(view.tree(), std::max(last, from - 1));
  int visited = 0;
  for (it.Seek(range.begin); last < through && it.valid() && !Beyond(range, it.key()); it.Next()) {
    if (++visited > kVisitedKeysMaxIfChanged && last >= from) return last;
    if (visited > kVisitedKeysMax) return through;
    last = std::max(last, VersionAt(it.slot(), hiding).id.main);
  }
  return std::min(last, through);
}

Error LoadPredecessors(const StoreState& store, std::vector<EventBatchPtr>& batches,
                       const HistoryLimit& limit) {
  // As long as the visit takes, nothing is erased that its view has not compacted.
  const ViewTable::Guest guest = store.Visit();
  const ReadState state = store.StateOf(guest.view());
  const ReadFailure reads;
  std::size_t bytes = 0;
  for (std::size_t i = 0; i < batches.size(); ++i) {
    if (!batches[i]->lacks_values) continue;
    if (bytes >= limit.step) {
      batches.resize(i);
      break;
    }
    if (Exceeds(batches[i]->bytes, limit) && limit.exceeded != nullptr) break;
    batches[i] = store.discarded().Share(WithPredecessors(state, *batches[i], limit));
    bytes += batches[i]->bytes;
  }
  return reads.Or(Error::kNone);
}

}  // namespace coppice::mvcc
