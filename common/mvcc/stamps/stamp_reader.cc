#include "common/mvcc/stamps/stamp_reader.h"

#include <algorithm>
#include <string>

#include "common/mvcc/index/btree.h"
#include "common/mvcc/meta.h"

namespace coppice::mvcc {
namespace {

// Leaves `value` empty if there is no row in [begin, end).
Status FirstMetaRow(const KvSnapshot& rows, std::string_view begin, std::string_view end,
                    std::string& value) {
  value.clear();
  return rows.Scan(KvEngine::Family::kMeta, begin, end, [&value](auto /*key*/, auto found) {
    value = found;
    return false;
  });
}

Status MetaRowAt(const KvSnapshot& rows, std::string_view key, std::string& value) {
  return FirstMetaRow(rows, key, std::string(key) + '\0', value);
}

Status MalformedStamps() {
  return MakeStatus(StatusCode::kDataLoss, "store: bad stamps");
}

}  // namespace

StatusOr<StampReader> StampReader::Open(const KvEngine& engine, Revision compacted) {
  StampReader reader;
  reader.rows_ = engine.TakeSnapshot();
  reader.compacted_ = std::max<Revision>(compacted, 0);
  std::string row;
  COPPICE_RETURN_IF_ERROR(MetaRowAt(*reader.rows_, kMetaApplied, row));
  if (AppliedMark mark; DecodeApplied(row, mark)) reader.revision_ = mark.revision;
  COPPICE_RETURN_IF_ERROR(MetaRowAt(*reader.rows_, kStampHeadKey, row));
  std::string_view head = row;
  if (!head.empty() &&
      !(ReadStampTime(head, reader.newest_) && DecodeStampRow(head, reader.head_))) {
    return MalformedStamps();
  }
  return reader;
}

StatusOr<Stamp> StampReader::From(Revision revision) {
  revision = std::max(revision, compacted_);
  if (head_.empty() || revision > head_.back().revision) return Stamp();
  const std::int64_t head_row = StampRowOf(head_.back().revision);
  for (std::int64_t row = StampRowOf(revision); row < head_row; ++row) {
    if (cached_.empty() || StampRowOf(cached_.back().revision) != row) {
      std::string bytes;
      COPPICE_RETURN_IF_ERROR(FirstMetaRow(*rows_, StampRowKey(row), StampRowKey(head_row), bytes));
      if (!DecodeStampRow(bytes, cached_)) return MalformedStamps();
      if (cached_.empty()) break;
    }
    const auto found = std::ranges::lower_bound(cached_, revision, {}, &Stamp::revision);
    if (found != cached_.end()) return *found;
  }
  return *std::ranges::lower_bound(head_, revision, {}, &Stamp::revision);
}

StatusOr<TimePosition> StampReader::Locate(Micros time) {
  using enum TimePosition::Kind;
  const Revision oldest = std::max<Revision>(compacted_, 1);
  Revision before = 0;  // the last stamp up to the time
  Stamp after;          // the first one after it
  for (Revision low = oldest, high = revision_; low <= high;) {
    const Revision middle = low + (high - low) / 2;
    COPPICE_ASSIGN_OR_RETURN(const Stamp stamp, From(middle));
    if (stamp.time != 0 && stamp.time <= time) {
      before = stamp.revision;
      low = before + 1;
    } else {
      after = stamp;
      high = middle - 1;
    }
  }
  if (newest_.time <= time) return TimePosition{kOpen, std::max(before, oldest)};
  if (oldest == 1) before = std::max<Revision>(before, 1);  // the empty store
  if (before == 0) return TimePosition{after.revision == oldest ? kCompacted : kUnstamped, oldest};
  const Revision next = after.time != 0 ? after.revision : revision_ + 1;
  if (next != before + 1) return TimePosition{kUnstamped, before};
  const bool ahead = newest_.clamped && after.time > newest_.clock();
  return TimePosition{ahead ? kAhead : kFinal, before};
}

Micros NewestStampTime(const Store& store) {
  const StatusOr<std::string> row = store.GetMeta(kStampHeadKey);
  std::string_view head = row.ok() ? *row : std::string_view();
  StampTime newest;
  return ReadStampTime(head, newest) ? newest.time : 0;
}

bool ChangedAt(const ReadView& view, std::string_view key, Revision revision) {
  const Slot* const slot = Find(*static_cast<const Inner*>(view.root), key);
  if (slot == nullptr) return false;
  const Revision newest = slot->record->mod_revision();
  if (revision >= newest) return revision == newest;
  Superseded scratch{};
  return std::ranges::binary_search(slot->older.items(scratch), revision, {},
                                    [](const Superseded& version) { return version.id().main; });
}

}  // namespace coppice::mvcc
