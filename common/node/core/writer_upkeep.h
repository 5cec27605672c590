#pragma once

#include <atomic>
#include <cstdint>

#include "common/base/clock.h"
#include "common/io/loop.h"
#include "common/mvcc/store.h"
#include "common/node/core/erase_pace.h"

namespace coppice::node {

// WriterUpkeep does the upkeep that changes the index: it erases what compactions have released,
// and keeps the values in memory within their budget.
// Thread: the one with the store's writer role, which is the core loop or the apply worker.
class WriterUpkeep {
 public:
  struct Pending {  // there is more to do at once
    bool values = false;
    bool rows = false;
  };

  WriterUpkeep(io::Loop& core, const Clock& clock, mvcc::Store& store)
      : core_(core), clock_(clock), store_(store) {}

  // While set, rows are erased without ErasePace's pauses. Thread: any.
  void SetUnpaced(bool unpaced) { unpaced_.store(unpaced, std::memory_order_relaxed); }
  // As ErasePressure::Level::share_min. Thread: any.
  void SetShareMin(double share) { share_min_.store(share, std::memory_order_relaxed); }
  // Does a few milliseconds of work at most, or about as much as the writes since the last call.
  Pending Step(Time now);
  Time NextDeadline() const { return pace_.next() == 0 ? kNever : pace_.next(); }

 private:
  bool EraseUnpaced(bool keeps_up);  // true if there is more to do at once
  void ErasePaced(Time now, double share_min);
  EraseSlice::Moment MomentNow() const;

  io::Loop& core_;
  const Clock& clock_;
  mvcc::Store& store_;
  ErasePace pace_;
  std::atomic<bool> unpaced_{false};
  std::atomic<double> share_min_{0};
  std::uint64_t index_bytes_ = UINT64_MAX;  // after the last step, if that had to keep up
};

}  // namespace coppice::node
