#pragma once

#include <vector>

#include "common/io/turns.h"
#include "common/mvcc_types/ops.h"
#include "voter/maintenance/hash_comparison.h"

namespace coppice::voter {

// CorruptionCheck has the leader compare the keys of all voters by the clock, as etcd's
// --corrupt-check-time asks for. It raises the CORRUPT alarm for those whose keys differ from most
// voters', and goes on once the alarm is cleared. Thread: the core loop's.
class CorruptionCheck {
 public:
  // `interval` 0: never. `turns` are those of whoever steps it. Before the loop runs.
  CorruptionCheck(io::Turns& turns, const HashComparison::Environment& environment, Micros interval,
                  Rng rng);

  // The alarms to be raised, which are logged already.
  std::vector<mvcc::Command> Step(Time now, bool leads, const Cluster& cluster);
  Time NextDeadline() const { return comparison_ == nullptr ? kNever : next_; }

 private:
  void Compared(const HashVerdict& verdict);

  io::Turns& turns_;
  const mvcc::Store& store_;
  const Micros interval_;
  std::unique_ptr<HashComparison> comparison_;  // null: never
  std::vector<mvcc::Command> found_;
  Time next_ = 0;
  int tries_ = 0;  // in a row at which some voter could not be compared yet
};

}  // namespace coppice::voter
