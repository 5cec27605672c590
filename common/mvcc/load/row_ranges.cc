#include "common/mvcc/load/row_ranges.h"

#include <algorithm>
#include <utility>

#include "common/mvcc/rows.h"

namespace coppice::mvcc {

RowRanges::RowRanges(Revision compacted, Revision newest) : newest_(newest) {
  constexpr Revision kRanges = 64;
  constexpr Revision kRevisionsMin = 64;
  // Up to the compaction there is about one row per key, so the order does not matter there.
  Revision cut = std::max<Revision>(compacted, 0);
  const Revision step = std::max(kRevisionsMin, (newest - cut) / kRanges);
  ranges_.emplace_back();
  for (; newest - cut > step; cut += step) {
    ranges_.back().end = RowKey({cut, 0});
    ranges_.push_back({RowKey({cut, 0}), ""});
  }
}

std::optional<RowRanges::Range> RowRanges::Take() {
  std::unique_lock lock(mutex_);
  ++idle_;
  changed_.wait(lock, [this] { return !ranges_.empty() || reading_ == 0; });
  --idle_;
  if (ranges_.empty()) return std::nullopt;
  ++reading_;
  Range range = std::move(ranges_.back());
  ranges_.pop_back();
  return range;
}

void RowRanges::Share(Range& range, Revision reached) {
  RowId end;
  if (!ParseRowKey(range.end, end)) end.main = newest_;
  const std::lock_guard lock(mutex_);
  if (idle_ <= ranges_.size() || reached < 0 || end.main - reached < 2) return;
  const std::string middle = RowKey({reached + (end.main - reached) / 2, 0});
  ranges_.push_back({middle, std::exchange(range.end, middle)});
  changed_.notify_one();
}

void RowRanges::Finish() {
  const std::lock_guard lock(mutex_);
  if (--reading_ == 0) changed_.notify_all();
}

}  // namespace coppice::mvcc
