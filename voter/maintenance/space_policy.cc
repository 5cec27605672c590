#include "voter/maintenance/space_policy.h"

#include <algorithm>

#include "voter/raft/quorum.h"

namespace coppice::voter {
namespace {

bool LacksSpace(std::optional<raft::Condition> condition) {
  return condition == raft::Condition::kShortOfSpace || condition == raft::Condition::kOutOfSpace;
}

// Tracks since when `holds` has been true, and returns whether that is at least `duration`.
bool HasLasted(Time now, bool holds, Micros duration, Time& since) {
  since = holds ? std::min(since, now) : kNever;
  return holds && now - since >= duration;
}

}  // namespace

SpacePolicy::Output SpacePolicy::Step(Time now, const Input& input) {
  Output output{.report = input.own};
  bool alarm = input.quorum_alarm;
  if (input.leader == Leader::kSelf) {
    alarm = Lead(now, input, output);
  } else {
    short_since_ = room_since_ = replaceable_since_ = kNever;
  }
  std::optional<mvcc::AlarmOp> wanted;
  if (input.over_quota && !input.quota_alarm && input.leader != Leader::kNone) {
    wanted = mvcc::AlarmOp{true, self_, mvcc::AlarmType::kNoSpace};
  } else if (alarm != input.quorum_alarm) {
    wanted = mvcc::AlarmOp{alarm, kQuorumAlarmId, mvcc::AlarmType::kNoSpace};
  }
  output.alarm = Pace(now, wanted);
  return output;
}

bool SpacePolicy::Lead(Time now, const Input& input, Output& output) {
  using raft::Condition;
  const auto condition_of = [&](NodeId id) -> std::optional<Condition> {
    return id == self_ ? input.own : input.condition_of(id);
  };
  bool any_lacks = false;
  Condition best_other = Condition::kStuck;
  for (const NodeId id : raft::VotersOf(*input.configuration)) {
    const std::optional<Condition> condition = condition_of(id);
    any_lacks = any_lacks || LacksSpace(condition);
    if (id != self_ && condition) best_other = std::min(best_other, *condition);
  }
  const Condition own = raft::Rank(input.own);
  output.keeps_memory_limit = best_other < std::max(own, Condition::kShortOfSpace);
  // Equal voters run short together, and recover together. A hand-over would gain nothing, so the
  // leader first waits for the others' reports.
  const bool yields = HasLasted(now, best_other < own, election_timeout_ / 2, replaceable_since_);
  if (own != Condition::kStuck && !yields) output.report = Condition::kHealthy;
  const bool is_short = own == Condition::kShortOfSpace;
  output.holds_writes =
      !HasLasted(now, is_short, election_timeout_, short_since_) && is_short && !input.quorum_alarm;

  const bool room = raft::IsQuorum(*input.configuration, [&](NodeId id) {
    const std::optional<Condition> condition = condition_of(id);
    return condition && !LacksSpace(condition);
  });
  if (HasLasted(now, room, election_timeout_, room_since_)) return false;
  return input.quorum_alarm || (!room && any_lacks);
}

std::optional<mvcc::AlarmOp> SpacePolicy::Pace(Time now,
                                               const std::optional<mvcc::AlarmOp>& wanted) {
  const bool repeats = wanted && requested_ && wanted->member == requested_->member &&
                       wanted->activate == requested_->activate;
  if (repeats && now < repeat_at_) return std::nullopt;
  if (!repeats) backoff_.Reset();
  repeat_at_ = now + backoff_.Next();
  requested_ = wanted;
  return wanted;
}

}  // namespace coppice::voter
