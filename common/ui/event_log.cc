#include "common/ui/event_log.h"

#include <algorithm>
#include <utility>

namespace coppice::ui {
namespace {

const replica::Registration* FindObserved(const EventLog::State& state, NodeId id) {
  const auto found = std::lower_bound(
      state.nodes->begin(), state.nodes->end(), id,
      [](const replica::Registration& node, NodeId wanted) { return node.id < wanted; });
  return found != state.nodes->end() && found->id == id ? &*found : nullptr;
}

}  // namespace

void EventLog::Tick(Time now) {
  NoticeStall(now);
  ticked_at_ = now;
  if (now < grace_until_) return;
  for (const NodeId id : std::exchange(reconnecting_, {})) OnVoterConnection(now, id, false);
}

// After a stall, any input can come before the next tick.
void EventLog::NoticeStall(Time now) {
  if (ticked_at_ == kNever || now - ticked_at_ < kStallMin) return;
  if (last_.nodes != nullptr) {
    Add({ClusterEvent::Kind::kStalled, ticked_at_, static_cast<std::uint64_t>(now - ticked_at_)});
  }
  ticked_at_ = now;
  grace_until_ = now + kReconnectGrace;
}

void EventLog::Observe(Time now, State state) {
  using Kind = ClusterEvent::Kind;
  NoticeStall(now);
  if (state.leader == NodeId()) {  // so that finding the same leader again is no election
    state.leader = last_.leader;
    state.term = last_.term;
  }
  if (last_.nodes != nullptr) {
    if (state.leader != last_.leader || state.term != last_.term) {
      const replica::Registration* const leader = FindObserved(state, state.leader);
      Add({Kind::kElected, now, state.term, state.leader, leader != nullptr ? leader->name : ""});
    }
    for (std::uint64_t changed = state.alarms ^ last_.alarms; changed != 0;
         changed &= changed - 1) {
      const std::uint64_t bit = changed & ~(changed - 1);
      Add({(state.alarms & bit) != 0 ? Kind::kAlarmRaised : Kind::kAlarmCleared, now, bit});
    }
    if (state.nodes != last_.nodes) CompareNodes(now, state);
  }
  last_ = std::move(state);
}

void EventLog::OnStopping(Time now, NodeId id) {
  const replica::Registration* const node =
      last_.nodes == nullptr ? nullptr : FindObserved(last_, id);
  if (node == nullptr || node->role == NodeRole::kVoter || !stopped_.insert(id).second) return;
  Add({ClusterEvent::Kind::kStopped, now, 0, id, node->name, node->role});
}

void EventLog::OnVoterConnection(Time now, NodeId id, bool connected) {
  using Kind = ClusterEvent::Kind;
  const replica::Registration* const node =
      last_.nodes == nullptr ? nullptr : FindObserved(last_, id);
  if (node == nullptr) return;
  NoticeStall(now);
  // The other voter may have closed the connection only because this one was silent.
  if (!connected && now < grace_until_) {
    reconnecting_.insert(id);
    return;
  }
  reconnecting_.erase(id);
  const bool changed = connected ? unreachable_.erase(id) != 0 : unreachable_.insert(id).second;
  if (changed) Add({connected ? Kind::kReachable : Kind::kUnreachable, now, 0, id, node->name});
}

void EventLog::CompareNodes(Time now, const State& state) {
  using Kind = ClusterEvent::Kind;
  const auto add = [&](Kind kind, const replica::Registration& node) {
    Add({kind, now, 0, node.id, node.name, node.role});
  };
  for (const replica::Registration& node : *last_.nodes) {
    if (FindObserved(state, node.id) != nullptr) continue;
    unreachable_.erase(node.id);
    if (stopped_.erase(node.id) == 0) add(Kind::kLeft, node);
  }
  for (const replica::Registration& node : *state.nodes) {
    const replica::Registration* const before = FindObserved(last_, node.id);
    if (before == nullptr) {
      add(Kind::kJoined, node);
    } else if (before->boot != 0 && node.boot > before->boot) {  // 0: a voter yet to register
      stopped_.erase(node.id);
      add(Kind::kRestarted, node);
    }
  }
}

void EventLog::Add(ClusterEvent event) {
  if (events_.size() == kEventsMax) events_.pop_front();
  events_.push_back(std::move(event));
}

}  // namespace coppice::ui
