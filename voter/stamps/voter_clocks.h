#pragma once

#include <array>
#include <deque>
#include <map>
#include <optional>
#include <string>
#include <string_view>

#include "common/base/ids.h"
#include "common/base/time.h"
#include "voter/raft/types.h"

namespace coppice::voter {

// VoterClocks estimates the median of the voters' wall clocks (ADR 0063). A wall clock counts
// microseconds since 1970; `now` is this process's monotonic time. Pure.
class VoterClocks {
 public:
  static constexpr Micros kReadingLife = 5 * kSecond;

  struct Median {
    Micros wall = 0;
    Micros disputed_by = 0;  // if only two clocks are known and disagree, the other one's lead
  };

  // Returns the payload of a Clock frame for `peer` (docs/internals/formats.md).
  std::string Encode(Time now, Micros wall, NodeId peer) const;
  // Takes such a payload. The frames echo each other, which measures the round trip through any
  // proxies. Until they have, `tcp_round_trip` is used.
  void Received(Time now, NodeId peer, std::string_view payload, Micros tcp_round_trip);
  // The peer's clock showed `wall` at `now`.
  void Heard(Time now, NodeId peer, Micros wall);
  void Forget(NodeId peer) {
    readings_.erase(peer);
    paths_.erase(peer);
  }
  // Returns nothing if there are other voters, and none has been heard from lately.
  std::optional<Median> Read(Time now, Micros own_wall, NodeId self,
                             const raft::Configuration& configuration) const;

 private:
  struct Reading {
    Micros wall = 0;  // 0: none
    Time at = 0;
  };
  struct Path {
    Time sent_at = 0;                // of the peer's last frame, by its clock; 0: none
    Time received_at = 0;            // of that frame, by this one's
    std::deque<Micros> round_trips;  // the last few
  };
  Micros Estimate(Time now, NodeId peer) const;  // 0: unknown

  std::map<NodeId, std::array<Reading, 3>> readings_;  // newest first
  std::map<NodeId, Path> paths_;
};

}  // namespace coppice::voter
