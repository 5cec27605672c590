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
    kStalled = 10,     // the node that saw it did not run, from `at` on
  };

  Kind kind = Kind::kElected;
  Time at = 0;               // on the clock of the node that saw it
  std::uint64_t number = 0;  // an election's term, an alarm's bit, or a stall's length
  NodeId node{};             // an alarm or stall has no node, name or role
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

  // A gap between ticks from this length on is a stall. Peers give a connection up after no less.
  static constexpr Micros kStallMin = 4 * kSecond;
  // After a stall, the time that a voter gets to reconnect before its loss is recorded.
  static constexpr Micros kReconnectGrace = 5 * kSecond;

  // Called every second, so that a stall of this node shows as a gap.
  void Tick(Time now);
  // Records how `state` differs from the previous one. The first state causes no events.
  void Observe(Time now, State state);
  // Records that a registered learner or proxy is stopping cleanly. Others are ignored.
  void OnStopping(Time now, NodeId id);
  // Records that the connection to another voter was lost, or regained after a recorded loss.
  void OnVoterConnection(Time now, NodeId id, bool connected);
  const std::deque<ClusterEvent>& events() const { return events_; }  // oldest first

 private:
  void NoticeStall(Time now);
  void CompareNodes(Time now, const State& state);
  void Add(ClusterEvent event);

  State last_;
  std::set<NodeId> stopped_;  // until their registrations expire or they restart
  std::set<NodeId> unreachable_;
  Time ticked_at_ = kNever;
  Time grace_until_ = 0;
  std::set<NodeId> reconnecting_;  // lost during the grace period
  std::deque<ClusterEvent> events_;
};

}  // namespace coppice::ui
