#include <absl/strings/ascii.h>
#include <fmt/format.h>
#include <fmt/ranges.h>

#include <chrono>
#include <cstdio>

#include "client/ctl/command.h"
#include "client/ctl/text.h"
#include "common/base/coding.h"
#include "common/base/version.h"
#include "common/process/flags/flag_values.h"

namespace coppice::ctl {
namespace {

using etcdserverpb::AlarmRequest;
using etcdserverpb::AlarmResponse;
using etcdserverpb::DowngradeRequest;

Outcome CallAlarm(Context& context, const AlarmRequest& request, AlarmResponse& reply) {
  return context.session.Call(request.action() == AlarmRequest::GET ? Kind::kRead : Kind::kMutation,
                              reply, Unary(&MaintenanceStub::Alarm, request));
}

Outcome RunAlarmList(Context& context, const std::vector<std::string>& arguments) {
  if (!arguments.empty()) return BadArgs("alarm list takes no arguments");
  AlarmResponse reply;
  if (Outcome failed = CallAlarm(context, {}, reply)) return failed;
  return context.printer.Alarms(reply);
}

Outcome RunAlarmDisarm(Context& context, const std::vector<std::string>& arguments) {
  if (!arguments.empty()) return BadArgs("alarm disarm takes no arguments");
  AlarmResponse active;
  if (Outcome failed = CallAlarm(context, {}, active)) return failed;
  AlarmResponse cleared;
  for (const auto& alarm : active.alarms()) {
    AlarmRequest request;
    request.set_action(AlarmRequest::DEACTIVATE);
    request.set_memberid(alarm.memberid());
    request.set_alarm(alarm.alarm());
    AlarmResponse reply;
    if (Outcome failed = CallAlarm(context, request, reply)) return failed;
    cleared.mutable_alarms()->MergeFrom(reply.alarms());
  }
  return context.printer.Alarms(cleared);
}

class DefragCommand final : public Command {
 public:
  void AddFlags(FlagSet& flags) override {
    flags.Bool("cluster", &cluster_, "use the client URLs of all voters");
  }
  Outcome Run(Context& context, const std::vector<std::string>&) override {
    Endpoints endpoints;
    if (Outcome failed = ListEndpoints(context, cluster_, endpoints)) return failed;
    Outcome outcome = endpoints.RequireAll();
    for (const std::string& endpoint : endpoints.addresses) {
      etcdserverpb::DefragmentResponse reply;
      const auto begun = std::chrono::steady_clock::now();
      const auto result = context.session.CallAt(endpoint, Kind::kMutation, reply,
                                                 Unary(&MaintenanceStub::Defragment));
      if (result.login_failed) return context.session.Report(result);
      const std::chrono::nanoseconds took = std::chrono::steady_clock::now() - begun;
      if (result.ok()) {
        fmt::print("Finished defragmenting etcd member[{}]. took {}\n", endpoint,
                   GoDuration(took.count()));
        std::fflush(stdout);
      } else {
        fmt::print(stderr, "Failed to defragment etcd member[{}]. took {}. ({})\n", endpoint,
                   GoDuration(took.count()), Explain(result.status));
        if (!outcome) outcome = Error("");
      }
    }
    return outcome;
  }

 private:
  bool cluster_ = false;
};

Outcome TransferLeadership(Context& context, const std::string& endpoint, std::uint64_t leader,
                           std::uint64_t target) {
  etcdserverpb::MoveLeaderRequest request;
  request.set_targetid(target);
  etcdserverpb::MoveLeaderResponse reply;
  const auto result = context.session.CallAt(endpoint, Kind::kMutation, reply,
                                             Unary(&MaintenanceStub::MoveLeader, request));
  if (!result.ok()) return context.session.Report(result);
  return context.printer.LeaderMoved(
      fmt::format("Leadership transferred from {:x} to {:x}", leader, target), reply);
}

Outcome RunMoveLeader(Context& context, const std::vector<std::string>& arguments) {
  if (arguments.size() != 1) return BadArgs("move-leader takes one member ID");
  const std::string_view text = process::TrimValue(arguments[0]);
  std::uint64_t target = 0;
  if (!ParseWhole(text, 16, target)) {
    return BadArgs(fmt::format("{} is not a member ID in hexadecimal", Quote(text)));
  }
  // An endpoint that fails matters only if the leader is not among the others.
  Outcome failed = BadArgs(fmt::format("the leader is not among the endpoints [{}]",
                                       fmt::join(context.session.endpoints(), " ")));
  for (const std::string& endpoint : context.session.endpoints()) {
    etcdserverpb::StatusResponse status;
    const auto result =
        context.session.CallAt(endpoint, Kind::kRead, status, Unary(&MaintenanceStub::Status));
    if (result.login_failed) return context.session.Report(result);
    if (!result.ok()) {
      failed = Error(fmt::format("{}: {}", endpoint, Explain(result.status)));
    } else if (status.leader() == status.header().member_id()) {
      return TransferLeadership(context, endpoint, status.leader(), target);
    }
  }
  return failed;
}

Outcome RunDowngrade(DowngradeRequest::DowngradeAction action, Context& context,
                     const std::vector<std::string>& arguments) {
  const std::string verb = absl::AsciiStrToLower(DowngradeRequest::DowngradeAction_Name(action));
  DowngradeRequest request;
  request.set_action(action);
  if (action != DowngradeRequest::CANCEL) {
    if (arguments.size() != 1 || arguments[0].empty()) {
      return BadArgs("downgrade " + verb + " takes one target version, such as " +
                     VersionName(kPreviousVersion));
    }
    request.set_version(arguments[0]);
  }
  etcdserverpb::DowngradeResponse reply;
  if (Outcome failed =
          context.session.Call(action == DowngradeRequest::VALIDATE ? Kind::kRead : Kind::kMutation,
                               reply, Unary(&MaintenanceStub::Downgrade, request))) {
    return failed;
  }
  return context.printer.Downgrade(
      fmt::format("Downgrade {} success, cluster version {}", verb, reply.version()), reply);
}

}  // namespace

void AddMaintenanceCommands(Commands& out) {
  AddCommand(out, {"alarm list", "", "Lists the active alarms"}, RunAlarmList);
  AddCommand(out, {"alarm disarm", "", "Clears all alarms and prints them"}, RunAlarmDisarm);
  AddCommand<DefragCommand>(out, {"defrag", "", "Reclaims disk space on each endpoint in turn"});
  AddCommand(out,
             {"move-leader", "<member id>",
              "Transfers leadership to a voter; --endpoints must include the leader"},
             RunMoveLeader);
  AddCommand(out,
             {"downgrade validate", "<version>", "Checks that the cluster can return to a version"},
             std::bind_front(RunDowngrade, DowngradeRequest::VALIDATE));
  AddCommand(out, {"downgrade enable", "<version>", "Prepares the cluster to return to a version"},
             std::bind_front(RunDowngrade, DowngradeRequest::ENABLE));
  AddCommand(out, {"downgrade cancel", "", "Abandons a downgrade"},
             std::bind_front(RunDowngrade, DowngradeRequest::CANCEL));
}

}  // namespace coppice::ctl
