#include "common/replica/watch/quiet_proofs.h"

#include <algorithm>

namespace coppice::replica {

std::optional<Revision> QuietProofs::LastChange(const mvcc::KeyRange& range, Revision from,
                                                Revision through, Revision applied) {
  if (!prove_) return through;
  if (work_left_ == 0) return std::nullopt;
  --work_left_;
  if (range.SingleKey()) return prove_(range, from, through);
  Known& known = KnownOf(range, through);
  while (known.changed < from && from < known.quiet) {
    work_left_ -= std::min(work_left_, kProofWork);
    const Revision middle = known.changed + (known.quiet - known.changed) / 2;
    const Revision start = std::exchange(known.bisects, !known.bisects) ? middle : from;
    const Revision last = prove_(range, start, through);
    if (last < start) {
      known.quiet = start;
    } else if (last == through && applied < through) {
      return last;  // The store may only lag, so a later watcher asks again.
    } else {
      known.changed = std::min(last, known.quiet - 1);
    }
  }
  return from >= known.quiet ? from - 1 : known.changed;
}

// It outlives the range's watchers, because those that are canceled come one at a time.
QuietProofs::Known& QuietProofs::KnownOf(const mvcc::KeyRange& range, Revision through) {
  constexpr std::size_t kKnownBytesMax = 256U << 10;
  constexpr std::size_t kEntryBytes = 128;
  if (std::exchange(through_, through) != through || known_bytes_ > kKnownBytesMax) {
    known_.clear();
    known_bytes_ = 0;
  }
  const auto [it, added] = known_.try_emplace(range, Known{.quiet = through + 1});
  if (added) known_bytes_ += kEntryBytes + range.begin.size() + range.end.size();
  return it->second;
}

}  // namespace coppice::replica
