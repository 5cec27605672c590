#include "common/replica/watch/watch_history.h"

#include <algorithm>
#include <utility>

namespace coppice::replica {
namespace {

// What a client's stream takes at once. More would be discarded, and read from the disk again.
constexpr std::size_t kDiskStepBytes = 256U << 10;
// A scan that many watchers share has more rows, and so more bytes.
constexpr std::size_t kDiskStepBytesPerRow = 256;

bool TakeFromRing(const mvcc::Store& store, const NeedHistory& need, History& out) {
  out = {};
  if (!store.EventsFrom(need.from, need.rows_max, out.batches)) return false;
  // The ring has a batch for every revision, and may have newer ones than the hub knows of: those
  // reach it as batches of its own.
  while (!out.batches.empty() && out.batches.back()->revision > need.to) out.batches.pop_back();
  return !out.batches.empty();
}

// Matching a few events from the ring costs less than handing lookups to a worker thread.
bool TakeShortRest(const mvcc::Store& store, const NeedHistory& need, History& out) {
  const std::size_t rows_max = std::min(need.rows_max, 128 + 4 * need.lookups.size());
  const auto revisions = static_cast<std::size_t>(need.to + 1 - need.from);
  if (revisions > rows_max || !TakeFromRing(store, need, out)) return false;
  std::size_t rows = 0;
  for (const mvcc::EventBatchPtr& batch : out.batches) rows += batch->events.size();
  return rows <= rows_max;
}

// Stops after about the work of one scan. A lookup that fails is left for the next step, where it
// is the first.
History LookUp(const mvcc::Store& store, const NeedHistory& need, const mvcc::HistoryLimit& limit) {
  History out;
  std::size_t rows = 0;
  std::size_t bytes = 0;
  for (const mvcc::RangeHistoryOp& op : need.lookups) {
    mvcc::RangeHistory found;
    const mvcc::Error error = store.LookUpHistory(op, need.to, need.rows_max, found, limit);
    if (error == mvcc::Error::kCompacted) {
      found.scan_instead = true;  // the ring may still have what the index has released
    } else if (error != mvcc::Error::kNone) {
      if (out.lookups.empty()) out.error = error;
      break;
    }
    rows += found.rows + found.keys / HistoryPlanner::kKeysPerRow;
    for (const mvcc::EventBatchPtr& batch : found.batches) bytes += batch->bytes;
    out.lookups.push_back(std::move(found));
    if (rows >= need.rows_max || bytes >= need.step_bytes) break;
  }
  return out;
}

}  // namespace

bool ReadRing(const mvcc::Store& store, const NeedHistory& need, History& out) {
  if (need.lookup_only) return false;
  const bool taken =
      need.lookups.empty() ? TakeFromRing(store, need, out) : TakeShortRest(store, need, out);
  if (!taken) return false;
  out.next = out.batches.back()->revision + 1;
  return !need.with_prev ||
         std::none_of(out.batches.begin(), out.batches.end(),
                      [](const mvcc::EventBatchPtr& batch) { return batch->lacks_values; });
}

History ReadHistory(const mvcc::Store& store, const NeedHistory& need) {
  bool exceeded = false;
  const std::size_t step =
      std::min(need.step_bytes, std::max(kDiskStepBytes, need.rows_max * kDiskStepBytesPerRow));
  mvcc::HistoryLimit limit{step, need.revision_bytes};
  if (need.revision_bytes == 0) limit = {step, need.step_bytes, &exceeded};
  History out;
  if (!need.lookups.empty()) {
    out = LookUp(store, need, limit);
  } else if (TakeFromRing(store, need, out)) {
    if (need.with_prev) out.error = store.LoadPredecessors(out.batches, limit);
    out.next = out.batches.back()->revision + 1;
  } else {
    out.error = store.ScanHistory(need.from, need.to, need.rows_max, need.with_prev, out.batches,
                                  out.next, limit);
  }
  if (exceeded) return {.needs_ticket = true};
  return out;
}

}  // namespace coppice::replica
