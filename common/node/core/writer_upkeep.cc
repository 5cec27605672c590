#include "common/node/core/writer_upkeep.h"

#include <algorithm>

#include "common/io/thread_cpu.h"

namespace coppice::node {
namespace {

constexpr int kEraseSlices = 4;  // in one step
// To keep up with the writes, a step erases one more slice for each so many bytes that they have
// added to the index. A slice frees about twice as much.
constexpr std::uint64_t kGrowthPerSlice = 4U << 10;
constexpr std::uint64_t kExtraSlicesMax = 128;  // enough for the largest batch of puts

}  // namespace

WriterUpkeep::Pending WriterUpkeep::Step(Time now) {
  Pending pending{.values = store_.upkeep().TrimValues()};
  const double share_min = share_min_.load(std::memory_order_relaxed);
  const bool keeps_up = share_min >= 1;
  if (keeps_up || unpaced_.load(std::memory_order_relaxed)) {
    pending.rows = EraseUnpaced(keeps_up);
    pace_.Finished();
  }
  ErasePaced(now, share_min);
  index_bytes_ = keeps_up ? store_.Memory().index : UINT64_MAX;
  return pending;
}

bool WriterUpkeep::EraseUnpaced(bool keeps_up) {
  const std::uint64_t index = keeps_up ? store_.Memory().index : 0;
  const std::uint64_t growth = index - std::min(index, index_bytes_);
  const std::uint64_t slices = kEraseSlices + std::min(growth / kGrowthPerSlice, kExtraSlicesMax);
  std::uint64_t erased = 0;
  while (erased < slices && store_.upkeep().CollectGarbage()) ++erased;
  return erased > 0;
}

void WriterUpkeep::ErasePaced(Time now, double share_min) {
  if (now < pace_.next()) return;
  // Most steps have nothing to collect, and need not know the time for it.
  EraseSlice slice;
  if (pace_.next() != 0) slice.ended = MomentNow();
  // An idle loop does several at a time: its turns cost something too.
  for (int slices = 0; slices < kEraseSlices && pace_.next() <= slice.ended.now; ++slices) {
    slice.began = slice.ended;
    // It also stops for readers of old views, or a disk that is behind.
    if (!store_.upkeep().CollectGarbage()) return pace_.Finished();
    slice.ended = MomentNow();
    pace_.Erased(slice, share_min);
  }
}

// A simulated loop has no thread whose CPU time could be read.
EraseSlice::Moment WriterUpkeep::MomentNow() const {
  const bool real = core_.watch()->thread() != 0;
  return {clock_.Now(), real ? io::ThreadCpu() : 0, !core_.OnThisThread()};
}

}  // namespace coppice::node
