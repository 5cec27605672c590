#pragma once

#include <cstdint>

#include "common/base/time.h"

namespace coppice::raft {

// Condition ranks a voter's storage, best first. The values are sent to peers.
enum class Condition : std::uint8_t {
  kHealthy,
  kLowOnDisk,     // but it still has room for writes
  kShortOfSpace,  // on disk or in memory
  kStuck,         // it cannot apply entries
  kOutOfSpace,    // it cannot apply entries, for lack of disk space or memory
};

// For a choice of leader, it does not matter why a voter is stuck.
constexpr Condition Rank(Condition condition) {
  return condition == Condition::kOutOfSpace ? Condition::kStuck : condition;
}

// A voter must be this many times faster than the leader to be worth an election.
constexpr int kFasterBy = 4;
// The delays in Health are rounded down to a multiple of this.
constexpr Micros DelayStep(Micros election_timeout) {
  return election_timeout / 10;
}
// The shortest delay that another voter can be measured to beat.
constexpr Micros SlowDelay(Micros election_timeout) {
  return kFasterBy * DelayStep(election_timeout);
}

// Health is what a follower reports to its leader. It affects who leads, and never safety.
struct Health {
  Condition condition = Condition::kHealthy;
  Micros sync_max = 0;   // the longest recent log sync, including a running one; 0 if all were fast
  Micros apply_max = 0;  // likewise, of the wait between an entry's commit and its apply
  bool operator==(const Health&) const = default;
};

}  // namespace coppice::raft
