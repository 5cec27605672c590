#include "common/mvcc/stamps/stamp_reader.h"

#include <fmt/format.h>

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
  COPPICE_RETURN_IF_ERROR(MetaRowAt(*reader.rows_, kStampDoubtsKey, row));
  if (!reader.doubts_.Decode(row)) return MalformedStamps();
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

StatusOr<StampReader::Neighbors> StampReader::Bisect(
    Revision low, Revision high, const std::function<bool(const Stamp&)>& holds) {
  Neighbors found;
  while (low <= high) {
    const Revision middle = low + (high - low) / 2;
    COPPICE_ASSIGN_OR_RETURN(const Stamp stamp, From(middle));
    if (stamp.time != 0 && holds(stamp)) {
      found.before = stamp;
      low = stamp.revision + 1;
    } else {
      found.after = stamp;
      high = middle - 1;
    }
  }
  return found;
}

// Clamped stamps come in runs of any length, so the search widens from the nearest.
StatusOr<Revision> StampReader::TrustedBefore(Revision clamped) {
  const auto trusted = [clamped](const Stamp& stamp) {
    return !stamp.clamped && stamp.revision < clamped;
  };
  for (Revision distance = 1;; distance *= 2) {
    const Revision low = std::max(clamped - distance, compacted_);
    COPPICE_ASSIGN_OR_RETURN(const Neighbors found, Bisect(low, clamped - distance / 2, trusted));
    if (found.before.time != 0 || low == compacted_) return found.before.revision;
  }
}

StatusOr<TimePosition> StampReader::Locate(Micros time, const LogEvidence& log) {
  using enum TimePosition::Kind;
  const Revision oldest = std::max<Revision>(compacted_, 1);
  const auto around = [this, oldest](Micros limit) {
    return Bisect(oldest, revision_, [limit](const Stamp& stamp) { return stamp.time <= limit; });
  };
  COPPICE_ASSIGN_OR_RETURN(Neighbors found, around(time));
  // A clamped stamp may be too early, so its write may follow the time.
  const bool early = found.before.clamped && found.before.revision > log.dated;
  COPPICE_ASSIGN_OR_RETURN(const Revision trusted, early
                                                       ? TrustedBefore(found.before.revision)
                                                       : StatusOr<Revision>(found.before.revision));
  TimePosition position{kOpen, std::max({trusted, log.dated, oldest})};
  const StampTime& newest = log.next.time != 0 ? log.next : newest_;
  if (newest.time <= time) return position;

  if (found.after.time == 0) found.after = {revision_ + 1, newest.time, newest.clamped};
  ClockDoubts doubts = doubts_;
  doubts.Add(log.doubts);
  doubts.Add(newest);  // an earlier release has applied it without recording the doubt
  const Micros doubt_end = doubts.EndOf(found.after.time);
  // Revision 1 is the empty store, which precedes every time.
  const Revision last = std::max<Revision>({found.before.revision, log.dated, oldest == 1 ? 1 : 0});
  if (last == 0 && found.after.revision == oldest) return TimePosition{kCompacted, oldest};
  if (last == 0 || found.after.revision != last + 1) {
    position.kind = kUnstamped;
  } else if (doubt_end != 0) {
    position.kind = kAhead;
  } else if (early || found.after.clamped) {
    position.kind = kClamped;
  } else {
    return TimePosition{kFinal, last};
  }
  // With no write since a trusted stamp, it only matters whether the time has passed. A replay's
  // store ends early, so its caller must look for further writes.
  const bool idle = !early && last == revision_;
  if (idle && log.next.time == 0) return TimePosition{newest.clock() > time ? kFinal : kOpen, last};
  position.passed = idle && doubt_end == 0 && newest.clock() > time;
  position.stamp_max = std::max(doubt_end, found.after.clamped ? found.after.time : time);
  COPPICE_ASSIGN_OR_RETURN(found, around(position.stamp_max));
  position.revision_max = found.after.time != 0 ? found.after.revision - 1 : revision_;
  return position;
}

std::string WhyUnknown(const TimePosition& position) {
  std::string_view why = "writes around it have no stamps";
  if (position.kind == TimePosition::Kind::kClamped) why = "a stamp next to it is clamped";
  if (position.kind == TimePosition::Kind::kAhead) {
    why = "the next stamp was ahead of the voters' clocks";
  }
  if (position.revision == position.revision_max) {
    return fmt::format("{}; it is at revision {}, or at a compacted one", why, position.revision);
  }
  return fmt::format("{}; it is at one of the revisions {} to {}", why, position.revision,
                     position.revision_max);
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
