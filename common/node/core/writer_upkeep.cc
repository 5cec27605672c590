#include "common/node/core/writer_upkeep.h"

#include "common/io/thread_cpu.h"

namespace coppice::node {
namespace {

constexpr int kEraseSlices = 4;  // in one step

}  // namespace

WriterUpkeep::Pending WriterUpkeep::Step(Time now) {
  Pending pending{.values = store_.upkeep().TrimValues()};
  if (unpaced_.load(std::memory_order_relaxed)) {
    for (int i = 0; i < kEraseSlices && store_.upkeep().CollectGarbage(); ++i) pending.rows = true;
    pace_.Finished();
  }
  ErasePaced(now);
  return pending;
}

void WriterUpkeep::ErasePaced(Time now) {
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
    pace_.Erased(slice);
  }
}

// A simulated loop has no thread whose CPU time could be read.
EraseSlice::Moment WriterUpkeep::MomentNow() const {
  const bool real = core_.watch()->thread() != 0;
  return {clock_.Now(), real ? io::ThreadCpu() : 0, !core_.OnThisThread()};
}

}  // namespace coppice::node
