#include "common/api/leader_monitor.h"

#include <algorithm>
#include <map>
#include <utility>

#include "common/api/errors.h"
#include "common/api/metadata.h"
#include "common/base/mutant.h"

namespace coppice::api {
namespace {

constexpr int kLeaderlessTimeouts = 3;

}  // namespace

void LeaderMonitor::Update(bool has_leader, Time last_seen, bool stalled) {
  UpdateGroup(keep_alives_, has_leader, last_seen);
  UpdateGroup(others_, has_leader && !stalled, has_leader ? kNever : last_seen);
}

void LeaderMonitor::UpdateGroup(Group& group, bool has_leader, Time last_seen) {
  if (std::exchange(group.has_leader, has_leader) == has_leader) return;
  CancelTimer(group);
  if (has_leader || group.calls.empty() || COPPICE_MUTANT(kKeepLeaderlessStream)) return;
  if (COPPICE_MUTANT(kEndStreamAtElection)) return EndCalls(group);
  const Time now = loop_.Refresh();
  const Time overdue = std::min(last_seen, now) + kLeaderlessTimeouts * election_timeout_;
  // Old evidence may only mean that this process was paused, so it gets time to hear the leader.
  group.timer = loop_.RunAt(std::max(overdue, now + election_timeout_ / 2), [&group] {
    group.timer = 0;
    EndCalls(group);
  });
}

bool LeaderMonitor::Add(rpc::Call& call, bool keep_alive) {
  Group& group = keep_alive ? keep_alives_ : others_;
  if (!RequiresLeader(call.metadata())) return true;
  if (!group.has_leader) {
    call.Finish(ToStatus(EtcdError::kNoLeader));
    return false;
  }
  group.calls.emplace(&call, ++added_);
  return true;
}

// Calls end in their order of arrival, which keeps simulations deterministic.
void LeaderMonitor::EndCalls(Group& group) {
  std::map<std::uint64_t, rpc::Call*> ordered;
  for (const auto& [call, number] : group.calls) ordered.emplace(number, call);
  const Status status = ToStatus(EtcdError::kNoLeader);
  for (const auto& [number, call] : ordered) {
    if (group.calls.erase(call) > 0) call->Finish(status);
  }
}

void LeaderMonitor::CancelTimer(Group& group) {
  if (group.timer != 0) loop_.Cancel(std::exchange(group.timer, 0));
}

Status StreamStatusOf(const Status& status) {
  const bool no_leader = !status.ok() && status == ToStatus(EtcdError::kNoLeader);
  return no_leader ? ToStatus(EtcdError::kTimeout) : status;
}

}  // namespace coppice::api
