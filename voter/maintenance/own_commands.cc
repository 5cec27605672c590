#include "voter/maintenance/own_commands.h"

#include <algorithm>

#include "common/base/log.h"
#include "etcd/rpc.pb.h"

namespace coppice::voter {
namespace {

constexpr Micros kOwnAlarmWithin = 5 * kSecond;

}  // namespace

OwnCommands::OwnCommands(const Environment& environment, const Options& options, Rng rng)
    : env_(environment),
      rng_(rng),
      space_(options.space, env_.disk, env_.store),
      compactor_(options.auto_compaction),
      corruption_(env_.turns, {env_.turns.loop(), env_.host, env_.transport, env_.store},
                  options.corrupt_check_interval, Rng(rng_.Next())) {}

std::vector<mvcc::Command> OwnCommands::Step(Time now, const Cluster& cluster,
                                             const PeerAddress* leader, bool may_compact) {
  const bool leads = leader != nullptr && leader->id == cluster.self;
  std::vector<mvcc::Command> commands = corruption_.Step(now, leads, cluster);
  if (const auto alarm = space_.Step(now, leader != nullptr)) {
    if (leads) {
      commands.emplace_back(*alarm);
    } else {
      TellLeader(*alarm, *leader);
    }
  }
  if (now < compactor_.NextDeadline()) return commands;
  Revision revision = 0;
  env_.store.Visit([&revision](const mvcc::ReadView& view) { revision = view.revision; });
  auto compact = compactor_.Step(now, leads && may_compact, revision);
  if (compact) commands.push_back(*std::move(compact));
  return commands;
}

// If it does not succeed, SpaceWatch says so again.
void OwnCommands::TellLeader(const mvcc::AlarmOp& alarm, const PeerAddress& leader) {
  etcdserverpb::AlarmRequest request;
  request.set_action(etcdserverpb::AlarmRequest::ACTIVATE);
  request.set_memberid(alarm.member.value());
  request.set_alarm(static_cast<etcdserverpb::AlarmType>(alarm.type));
  telling_ = std::make_unique<PeerRequest>(
      env_.turns.loop(), env_.transport, leader,
      PeerRequest::What{api::Method::kAlarm, request.SerializeAsString(), kOwnAlarmWithin},
      Rng(rng_.Next()), [this](const Status& status, const std::string& /*response*/) {
        if (!status.ok())
          COPPICE_LOG(kWarn, "could not raise the alarm yet: {}", MessageOf(status));
        telling_ = nullptr;
      });
}

Time OwnCommands::NextDeadline() const {
  return std::min({space_.NextDeadline(), compactor_.NextDeadline(), corruption_.NextDeadline()});
}

}  // namespace coppice::voter
