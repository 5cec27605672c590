#include "voter/maintenance/own_commands.h"

#include <algorithm>

#include "common/base/log.h"
#include "common/state/machine.h"
#include "etcd/rpc.pb.h"

namespace coppice::voter {
namespace {

constexpr Micros kOwnAlarmWithin = 5 * kSecond;
constexpr Micros kSpacePolicyInterval = 5 * kMillisecond;  // unless this voter's state changes

raft::Condition OwnCondition(const SpaceWatch::State& space, const OwnCommands::Input& input) {
  const bool lacks = space.short_of_disk || space.short_of_memory;
  if (input.stuck) return lacks ? raft::Condition::kOutOfSpace : raft::Condition::kStuck;
  if (lacks) return raft::Condition::kShortOfSpace;
  return space.low_on_disk ? raft::Condition::kLowOnDisk : raft::Condition::kHealthy;
}

SpacePolicy::Leader KindOfLeader(NodeId self, const OwnCommands::Input& input) {
  using Leader = SpacePolicy::Leader;
  if (input.leader == nullptr) return Leader::kNone;
  if (input.leader->id == self) return Leader::kSelf;
  return input.leader_connected ? Leader::kOther : Leader::kNone;
}

bool IsQuotaAlarm(const std::pair<NodeId, mvcc::AlarmType>& alarm) {
  return alarm.second == mvcc::AlarmType::kNoSpace && alarm.first != kQuorumAlarmId;
}

}  // namespace

OwnCommands::OwnCommands(const Environment& environment, const Options& options,
                         Micros election_timeout, Rng rng)
    : env_(environment),
      rng_(rng),
      space_(options.space, env_.disk, env_.store),
      policy_(options.space.self, election_timeout),
      compactor_(options.auto_compaction),
      corruption_(env_.turns, {env_.turns.loop(), env_.host, env_.transport, env_.store},
                  options.corrupt_check_interval, Rng(rng_.Next())) {}

std::vector<mvcc::Command> OwnCommands::Step(Time now, const Cluster& cluster, const Input& input) {
  const PeerAddress* const leader = input.leader;
  const bool leads = leader != nullptr && leader->id == cluster.self;
  std::vector<mvcc::Command> commands = corruption_.Step(now, leads, cluster);
  if (const auto alarm = StepSpace(now, cluster.self, input)) {
    if (leads) {
      commands.emplace_back(*alarm);
    } else {
      TellLeader(*alarm, *leader);
    }
  }
  if (now < compactor_.NextDeadline()) return commands;
  const Revision revision = state::AppliedMarkOf(env_.store).revision;
  auto compact = compactor_.Step(now, leads && input.may_compact, revision);
  if (compact) commands.push_back(*std::move(compact));
  return commands;
}

std::optional<mvcc::AlarmOp> OwnCommands::StepSpace(Time now, NodeId self, const Input& input) {
  const SpacePolicy::Leader leader = KindOfLeader(self, input);
  const Term led = leader == SpacePolicy::Leader::kSelf ? env_.raft.status().term : Term();
  const SpaceWatch::State& space = space_.Step(now, led, input.failing);
  const raft::Condition own = OwnCondition(space, input);
  const bool unchanged = own == asked_.own && leader == asked_.leader;
  if (now < decide_at_ && unchanged && !space.over_quota) return std::nullopt;
  decide_at_ = now + kSpacePolicyInterval;
  const auto all = env_.store.Alarms();
  const auto raised = [&all](NodeId id) {
    return std::find(all.begin(), all.end(), std::pair(id, mvcc::AlarmType::kNoSpace)) != all.end();
  };
  if (std::any_of(all.begin(), all.end(), IsQuotaAlarm)) space_.ForgetWrites();
  asked_ = {.leader = leader,
            .own = own,
            .over_quota = space.over_quota,
            .quota_alarm = raised(self),
            .quorum_alarm = raised(kQuorumAlarmId),
            .configuration = &env_.raft.configuration(),
            .condition_of = [this, now](NodeId id) { return env_.raft.ConditionOf(id, now); }};
  decided_ = policy_.Step(now, asked_);
  if (!decided_.alarm || decided_.alarm->member != kQuorumAlarmId) return decided_.alarm;
  if (decided_.alarm->activate) {
    COPPICE_LOG(kWarn, "raising the NOSPACE alarm until a quorum has enough disk space and memory");
  } else {
    COPPICE_LOG(kInfo, "clearing the NOSPACE alarm: there is enough disk space and memory again");
  }
  return decided_.alarm;
}

// If it does not succeed, SpacePolicy says so again.
void OwnCommands::TellLeader(const mvcc::AlarmOp& alarm, const PeerAddress& leader) {
  etcdserverpb::AlarmRequest request;
  request.set_action(alarm.activate ? etcdserverpb::AlarmRequest::ACTIVATE
                                    : etcdserverpb::AlarmRequest::DEACTIVATE);
  request.set_memberid(alarm.member.value());
  request.set_alarm(static_cast<etcdserverpb::AlarmType>(alarm.type));
  telling_ = std::make_unique<PeerRequest>(
      env_.turns.loop(), env_.transport, leader,
      PeerRequest::What{api::Method::kAlarm, request.SerializeAsString(), kOwnAlarmWithin},
      Rng(rng_.Next()), [this](const Status& status, const std::string& /*response*/) {
        if (!status.ok())
          COPPICE_LOG(kWarn, "could not change the alarm yet: {}", MessageOf(status));
        telling_ = nullptr;
      });
}

Time OwnCommands::NextDeadline() const {
  return std::min({space_.NextDeadline(), compactor_.NextDeadline(), corruption_.NextDeadline()});
}

}  // namespace coppice::voter
