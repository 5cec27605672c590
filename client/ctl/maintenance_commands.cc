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
                              reply, [&](const Stubs& stubs, grpc::ClientContext& call, auto& out) {
                                return stubs.maintenance->Alarm(&call, request, &out);
                              });
}

class AlarmListCommand final : public Command {
 public:
  std::string name() const override { return "alarm list"; }
  std::string usage() const override { return ""; }
  std::string summary() const override { return "Lists the active alarms"; }
  Outcome Run(Context& context, const std::vector<std::string>& arguments) override {
    if (!arguments.empty()) return BadArgs("alarm list takes no arguments");
    AlarmResponse reply;
    if (Outcome failed = CallAlarm(context, {}, reply)) return failed;
    return context.printer.Alarms(reply);
  }
};

class AlarmDisarmCommand final : public Command {
 public:
  std::string name() const override { return "alarm disarm"; }
  std::string usage() const override { return ""; }
  std::string summary() const override { return "Clears all alarms and prints them"; }
  Outcome Run(Context& context, const std::vector<std::string>& arguments) override {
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
};

class DefragCommand final : public Command {
 public:
  std::string name() const override { return "defrag"; }
  std::string usage() const override { return ""; }
  std::string summary() const override { return "Reclaims disk space on each endpoint in turn"; }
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
      const auto result =
          context.session.CallAt(endpoint, Kind::kMutation, reply,
                                 [](const Stubs& stubs, grpc::ClientContext& call, auto& out) {
                                   return stubs.maintenance->Defragment(&call, {}, &out);
                                 });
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

class MoveLeaderCommand final : public Command {
 public:
  std::string name() const override { return "move-leader"; }
  std::string usage() const override { return "<member id>"; }
  std::string summary() const override {
    return "Transfers leadership to a voter; --endpoints must include the leader";
  }
  Outcome Run(Context& context, const std::vector<std::string>& arguments) override {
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
          context.session.CallAt(endpoint, Kind::kRead, status,
                                 [](const Stubs& stubs, grpc::ClientContext& call, auto& out) {
                                   return stubs.maintenance->Status(&call, {}, &out);
                                 });
      if (result.login_failed) return context.session.Report(result);
      if (!result.ok()) {
        failed = Error(fmt::format("{}: {}", endpoint, Explain(result.status)));
      } else if (status.leader() == status.header().member_id()) {
        return Transfer(context, endpoint, status.leader(), target);
      }
    }
    return failed;
  }

 private:
  static Outcome Transfer(Context& context, const std::string& endpoint, std::uint64_t leader,
                          std::uint64_t target) {
    etcdserverpb::MoveLeaderRequest request;
    request.set_targetid(target);
    etcdserverpb::MoveLeaderResponse reply;
    const auto result =
        context.session.CallAt(endpoint, Kind::kMutation, reply,
                               [&](const Stubs& stubs, grpc::ClientContext& call, auto& out) {
                                 return stubs.maintenance->MoveLeader(&call, request, &out);
                               });
    if (!result.ok()) return context.session.Report(result);
    return context.printer.LeaderMoved(
        fmt::format("Leadership transferred from {:x} to {:x}", leader, target), reply);
  }
};

class DowngradeCommand final : public Command {
 public:
  DowngradeCommand(DowngradeRequest::DowngradeAction action, std::string name, std::string summary)
      : action_(action), name_(std::move(name)), summary_(std::move(summary)) {}

  std::string name() const override { return name_; }
  std::string usage() const override { return takes_version() ? "<version>" : ""; }
  std::string summary() const override { return summary_; }
  Outcome Run(Context& context, const std::vector<std::string>& arguments) override {
    DowngradeRequest request;
    request.set_action(action_);
    if (takes_version()) {
      if (arguments.size() != 1 || arguments[0].empty()) {
        return BadArgs(name() + " takes one target version, such as " +
                       VersionName(kPreviousVersion));
      }
      request.set_version(arguments[0]);
    }
    etcdserverpb::DowngradeResponse reply;
    if (Outcome failed = context.session.Call(
            action_ == DowngradeRequest::VALIDATE ? Kind::kRead : Kind::kMutation, reply,
            [&](const Stubs& stubs, grpc::ClientContext& call, auto& out) {
              return stubs.maintenance->Downgrade(&call, request, &out);
            })) {
      return failed;
    }
    const std::string verb = name_.substr(name_.find(' ') + 1);
    return context.printer.Downgrade(
        fmt::format("Downgrade {} success, cluster version {}", verb, reply.version()), reply);
  }

 private:
  bool takes_version() const { return action_ != DowngradeRequest::CANCEL; }

  const DowngradeRequest::DowngradeAction action_;
  const std::string name_;
  const std::string summary_;
};

}  // namespace

void AddMaintenanceCommands(Commands& out) {
  out.push_back(std::make_unique<AlarmListCommand>());
  out.push_back(std::make_unique<AlarmDisarmCommand>());
  out.push_back(std::make_unique<DefragCommand>());
  out.push_back(std::make_unique<MoveLeaderCommand>());
  out.push_back(
      std::make_unique<DowngradeCommand>(DowngradeRequest::VALIDATE, "downgrade validate",
                                         "Checks that the cluster can return to a version"));
  out.push_back(std::make_unique<DowngradeCommand>(DowngradeRequest::ENABLE, "downgrade enable",
                                                   "Prepares the cluster to return to a version"));
  out.push_back(std::make_unique<DowngradeCommand>(DowngradeRequest::CANCEL, "downgrade cancel",
                                                   "Abandons a downgrade"));
}

}  // namespace coppice::ctl
