#pragma once

#include <cstdint>

#include "common/base/memory_plan.h"
#include "common/base/time.h"

namespace coppice::node {

// What a loop's thread did when it erased a slice of rows.
struct EraseSlice {
  struct Moment {
    Time now = 0;
    Micros cpu = 0;          // that the thread has used in all
    bool on_worker = false;  // which thread that is
  };
  Moment began;
  Moment ended;
};

// ErasePace spreads the erasing of rows after a compaction over time: how much of it, and when, is
// each replica's own choice. A thread that has nothing else to do erases without a pause. One that
// is busy, or has to share its CPU, erases for 2 % of the time, so that clients do not notice.
// That share doubles every 30 s that the work takes, up to a half: on a node which is always busy
// the disk would fill otherwise.
// Pure. Thread: one at a time.
class ErasePace {
 public:
  // When the next slice is due; 0 if nothing is known to be left, so that any turn may look.
  Time next() const { return next_; }
  // A slice was erased, and there is more. Of the first one only the end counts.
  // `share_min` is ErasePressure's.
  void Erased(const EraseSlice& slice, double share_min = 0);
  // Nothing is left, or what is has to wait for others.
  void Finished() { *this = ErasePace(); }

 private:
  void Measure(const EraseSlice& slice);
  double Share(Time now) const;

  Time next_ = 0;
  Time began_ = 0;           // this work; 0: it has not begun
  EraseSlice::Moment last_;  // the end of the last slice
  double others_ = -1;  // the share of the time that others want of the CPU, lately; -1: unknown
};

// ErasePressure decides how urgently the index needs the memory of compacted versions. It follows
// the headroom, which is what the index can grow by before a voter is short of memory. A store that
// is large but steady keeps its pace; one that outgrows the erasing does not (ADR 0042).
// Pure. Thread: one at a time.
class ErasePressure {
 public:
  struct Level {
    double share_min = 0;  // of the time, for erasing. At 1, erasing also keeps up with the writes
    bool skips_hash = false;  // of a compaction, for which erasing would wait
  };

  // To be called while compacted versions remain.
  Level Step(const MemoryPlan& plan, const MemoryDemand& demand);
  // None remain.
  void Finished() { headroom_max_ = 0; }

 private:
  std::uint64_t headroom_max_ = 0;  // since Finished
};

}  // namespace coppice::node
