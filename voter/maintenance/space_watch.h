#pragma once

#include <optional>
#include <string>

#include "common/base/ids.h"
#include "common/base/time.h"
#include "common/io/disk/disk.h"
#include "common/mvcc/store.h"

namespace coppice::voter {

// SpaceWatch says when this voter is to raise the replicated NOSPACE alarm for itself: before its
// disk or its memory is full, or once its store has passed the quota. The alarm stays until an
// operator clears it, as in etcd, and comes back within a second if its cause is still there.
// A memory shortage in a backlog of entries counts only if it outlasts the backlog.
// Thread: the core loop's.
class SpaceWatch {
 public:
  struct Options {
    NodeId self;
    std::string data_dir;
    std::uint64_t quota_bytes = 2ULL << 30;
    MemoryPlan memory{};  // the store's
  };
  SpaceWatch(const Options& options, io::Disk& disk, const mvcc::Store& store)
      : options_(options), disk_(disk), store_(store) {}

  // While there is a leader, checks the memory in every step and the disk once a second. Returns
  // the alarm if it is to be raised, and repeats it less and less often until the store has it.
  std::optional<mvcc::AlarmOp> Step(Time now, bool has_leader);
  Time NextDeadline() const { return next_; }

 private:
  std::uint64_t FreeBytes() const;
  bool LacksMemory(Time now);
  bool LacksDisk() const;
  bool IsRaised() const;

  const Options options_;
  io::Disk& disk_;
  const mvcc::Store& store_;
  Time next_ = 0;
  Time short_since_ = kNever;  // of memory, without an alarm
  Time memory_counts_from_ = 0;
  bool requested_ = false;  // the alarm was returned, and the store does not have it yet
  Micros pause_ = kSecond;  // after the alarm was said
};

}  // namespace coppice::voter
