#pragma once

#include <cstddef>
#include <memory>
#include <optional>

#include "common/base/memory_plan.h"
#include "common/io/turns.h"
#include "common/mvcc/store.h"
#include "common/node/core/compaction_hasher.h"
#include "common/node/core/writer_upkeep.h"
#include "common/node/core_requests.h"
#include "common/process/host.h"

namespace coppice::node {

// StoreUpkeep does what a store needs besides being written: it saves what is applied to disk now
// and then, on a thread of its own, and tells WriterUpkeep how urgent its work is.
// Thread: the core loop's.
class StoreUpkeep {
 public:
  struct Options {
    Micros flush_interval = 30 * kSecond;  // at most
    std::size_t flush_bytes = 64U << 20;
    MemoryPlan memory{};  // the store's
  };

  // `turns` are those of whoever steps it.
  StoreUpkeep(io::Turns& turns, process::Host& host, mvcc::Store& store, const Options& options);

  // Erases what compactions have released so far, then gives the store's unused space back.
  void Take(DefragmentStore request);
  // Erases without pauses, until nothing is left to erase.
  void Take(AwaitErased request);
  // Releases the engine's caches and write buffers, for a node that is idle. The store must not be
  // lent.
  void ReleaseMemory();
  // `applied`: the last entry that the store has taken. `lent`: somebody else has its writing side.
  void Step(Time now, Index applied, bool lent);
  // For the thread that the store is lent to.
  void StepWriter() { writer_.Step(host_.clock().Now()); }
  // Flushes without waiting for the interval, until entry `index` is on disk.
  void FlushThrough(Index index) { flush_through_ = index; }
  // While set, compacted rows are erased without pauses.
  void Hurry(bool hurry) { hurry_ = hurry; }
  void set_flush_bytes(std::size_t bytes) { options_.flush_bytes = bytes; }
  Time NextDeadline() const;
  // Appends the replies to completed requests.
  void TakeReplies(std::vector<CoreReply>& replies);
  std::uint64_t defragmentations() const { return defragmentations_; }  // that have ended
  // Ends the thread.
  void Stop();

 private:
  bool SetUrgency(Time now);
  Micros DrawInterval();
  bool FlushDue(Time now, Index applied) const;
  void BeginFlush(Time now, bool defragment);
  void RunFlush(bool defragment);
  void Flushed(const Status& status, const std::optional<Status>& defragmented);

  io::Turns& turns_;
  process::Host& host_;
  mvcc::Store& store_;
  Options options_;
  CompactionHasher hasher_;
  WriterUpkeep writer_;
  ErasePressure pressure_;
  bool lent_ = false;  // as of the last Step; who has it says when it is back
  std::vector<CallId> erasing_;
  std::vector<CallId> defragmenting_;
  std::vector<Completion> completed_;
  bool hurry_ = false;
  unsigned evictions_ = 0;  // consecutive steps that left values to evict
  Time last_flush_ = 0;
  Micros interval_ = 0;  // until the next
  Index flush_through_;
  bool flushing_ = false;
  bool flush_failed_ = false;
  bool flush_wanted_ = false;      // by ReleaseMemory
  bool defragment_ = false;        // asked for, not begun
  Revision defragment_after_ = 0;  // the compaction whose rows it waits for
  std::uint64_t defragmentations_ = 0;
  std::unique_ptr<process::Host::Background> flusher_;
};

// Ends the process if `status`, of a write to the store, says that what is on disk is in doubt.
// Neither the store nor a later sync can be trusted then. What was acknowledged is in the log.
void EndProcessIfInDoubt(process::Host& host, const Status& status);

}  // namespace coppice::node
