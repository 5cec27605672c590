#pragma once

#include <optional>

#include "common/base/memory_plan.h"
#include "common/node/core/applier.h"
#include "common/node/core/log.h"
#include "common/node/snapshot/catch_up.h"
#include "common/state/machine.h"

namespace coppice::node {

class SourceFinder;

// SnapshotPlanner decides when a node fetches a snapshot, and whether it still wants one that has
// arrived. A node needs one if its next entries were truncated, or if it lacks the memory to apply
// them: the data may have shrunk since. A slow follower fetches one to skip its backlog.
// It reopens for that only if it has stopped taking entries.
//
// A learner also asks for one when its disk is full, if the data has shrunk. If a snapshot does not
// fit on the disk beside its store, it discards the store. A voter never does, because its store
// holds writes that it has acknowledged. Thread: the core loop's.
class SnapshotPlanner {
 public:
  struct Input {
    std::optional<Index> truncated;  // Log::Output::needs_state
    Index skip_to;                   // the least that is worth skipping to; 0: no skip
    bool takes_entries = true;       // as in LagVerdict
  };

  // All arguments outlive this.
  SnapshotPlanner(const MemoryPlan& memory, bool learner, const state::Machine& machine,
                  Applier& applier)
      : memory_(memory), learner_(learner), machine_(machine), applier_(applier) {}

  // Before the first Step. `finder` outlives the last one.
  void SetSourceFinder(SourceFinder& finder) { finder_ = &finder; }
  // Steps `catch_up`. Returns true if the fetched snapshot is to be installed now, or the store to
  // be discarded. It holds the applier while only its worker stands in the way.
  bool Step(Time now, const Input& input, const Log& log, CatchUp& catch_up);
  // After Step has returned true: why the node must close and open again for it, or null.
  const char* WhyReopen(const CatchUp& catch_up) const;
  bool wants_reopen() const { return wants_reopen_; }  // as in Log::Input
  bool discards_store() const { return discards_store_; }
  // Begins the installation. `log` must not be stepped until CatchUp::EndMove.
  void BeginMove(Log& log, CatchUp& catch_up) const;
  // Before the node opens again. That start sees what a crash during the installation leaves.
  Status MoveAfterStop(const Log& log, CatchUp& catch_up) const;
  // Whether the fetched snapshot ends within the entries that the log has given out. The log must
  // then be kept: a voter may have acknowledged the entries that follow.
  bool KeepsLog(const CatchUp& catch_up) const {
    return catch_up.fetched()->applied <= applier_.given();
  }

 private:
  Log::Takes Takes(const Log& log, const CatchUp& catch_up, bool truncated) const;
  bool OutOfMemory() const;
  bool OutOfDisk() const;
  bool MayDiscard() const;

  const MemoryPlan& memory_;
  const bool learner_;
  const state::Machine& machine_;
  Applier& applier_;
  SourceFinder* finder_ = nullptr;
  // `truncated`, while the finder searches. A voter repeats it only once per election timeout.
  std::optional<Index> awaits_sources_;
  Time ask_at_ = 0;     // unless entries were truncated
  int disks_full_ = 0;  // as in StateFetcher::Counts, at the last step
  bool discards_store_ = false;
  bool skip_may_reopen_ = false;  // of the latest skip
  bool wants_reopen_ = false;
};

}  // namespace coppice::node
