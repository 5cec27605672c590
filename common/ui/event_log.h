#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "common/base/ids.h"
#include "common/base/time.h"
#include "common/replica/registry/registration.h"

namespace coppice::ui {

constexpr std::size_t kEventsMax = 64;

struct ClusterEvent {
  // The values are part of the wire format.
  enum class Kind : std::uint8_t {
    kElected = 1,
    kAlarmRaised = 2,
    kAlarmCleared = 3,
    kJoined = 4,
    kRestarted = 5,
    kLeft = 6,  // without having been kStopped
    kStopped = 7,
    kUnreachable = 8,  // a voter
    kReachable = 9,    // after kUnreachable
  };

  Kind kind = Kind::kElected;
  Time at = 0;               // on the clock of the node that saw it
  std::uint64_t number = 0;  // an election's term, or an alarm's bit
  NodeId node{};             // an alarm has no node, name or role
  std::string name{};
  NodeRole role = NodeRole::kVoter;
  bool operator==(const ClusterEvent&) const = default;
};

// EventLog keeps the last kEventsMax changes of the cluster that one node has seen. Pure.
// Thread: one loop's.
class EventLog {
 public:
  struct State {
    NodeId leader;
    std::uint64_t term = 0;
    std::uint64_t alarms = 0;  // bits, as in replica::NodeState
    // Sorted by ID, and never null.
    std::shared_ptr<const std::vector<replica::Registration>> nodes;
  };

  // Records how `state` differs from the previous one. The first state causes no events.
  void Observe(Time now, State state);
  // Records that a registered learner or proxy is stopping cleanly. Others are ignored.
  void OnStopping(Time now, NodeId id);
  // Records that the connection to another voter was lost, or regained after a recorded loss.
  void OnVoterConnection(Time now, NodeId id, bool connected);
  const std::deque<ClusterEvent>& events() const { return events_; }  // oldest first

 private:
  void CompareNodes(Time now, const State& state);
  void Add(ClusterEvent event);

  State last_;
  std::set<NodeId> stopped_;  // until their registrations expire or they restart
  std::set<NodeId> unreachable_;
  std::deque<ClusterEvent> events_;
};

}  // namespace coppice::ui
