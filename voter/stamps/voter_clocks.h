#pragma once

#include <array>
#include <map>
#include <optional>

#include "common/base/ids.h"
#include "common/base/time.h"
#include "common/raft/types.h"

namespace coppice::voter {

// VoterClocks estimates the median of the voters' wall clocks (ADR 0063). A wall clock counts
// microseconds since 1970; `now` is this process's monotonic time. Pure.
class VoterClocks {
 public:
  static constexpr Micros kReadingLife = 5 * kSecond;

  struct Median {
    Micros wall = 0;
    bool disputed = false;  // only two clocks are known, and they disagree
  };

  void Heard(Time now, NodeId peer, Micros wall);
  void Forget(NodeId peer) { readings_.erase(peer); }
  // Returns nothing if there are other voters, and none has been heard from lately.
  std::optional<Median> Read(Time now, Micros own_wall, NodeId self,
                             const raft::Configuration& configuration) const;

 private:
  struct Reading {
    Micros wall = 0;  // 0: none
    Time at = 0;
  };
  Micros Estimate(Time now, NodeId peer) const;  // 0: unknown

  std::map<NodeId, std::array<Reading, 3>> readings_;  // newest first
};

}  // namespace coppice::voter
