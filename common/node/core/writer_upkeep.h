#pragma once

#include <atomic>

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
  // Does a few milliseconds of work at most.
  Pending Step(Time now);
  Time NextDeadline() const { return pace_.next() == 0 ? kNever : pace_.next(); }

 private:
  void ErasePaced(Time now);
  EraseSlice::Moment MomentNow() const;

  io::Loop& core_;
  const Clock& clock_;
  mvcc::Store& store_;
  ErasePace pace_;
  std::atomic<bool> unpaced_{false};
};

}  // namespace coppice::node
