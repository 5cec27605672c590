#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <chrono>
#include <cstdio>
#include <thread>

#include "client/ctl/command.h"

namespace coppice::ctl {
namespace {

constexpr char kNoClientUrl[] = "the member has published no client URL; is it running?";

// MemberList has the URLs that a client should sync to, which may be those of proxies or learners.
// This replaces them with the members' own. etcd lacks the call, and needs no such correction.
Outcome UseOwnClientUrls(Context& context, etcdserverpb::MemberListResponse& list) {
  const auto cluster = context.session.client().Call<coppice::ClusterStatusResponse>(
      Kind::kRead, {}, Unary(&AdminStub::ClusterStatus));
  if (IsRefusedInNamespace(cluster.status)) {
    return Error(
        "--cluster cannot find the voters: this listener has a namespace; use one without");
  }
  if (cluster.status.code() == StatusCode::kUnimplemented) return {};
  if (!cluster.ok()) return context.session.Report(cluster);
  for (etcdserverpb::Member& member : *list.mutable_members()) {
    member.clear_clienturls();
    for (const coppice::Node& node : cluster.reply.nodes()) {
      if (node.id() == member.id()) *member.mutable_clienturls() = node.client_urls();
    }
  }
  return {};
}

// The endpoints of an `endpoint` command: those of --endpoints, or with --cluster every member's.
class EndpointCommand : public Command {
 public:
  void AddFlags(FlagSet& flags) override {
    flags.Bool("cluster", &cluster_, "use the client URLs of all voters");
  }

 protected:
  Outcome List(Context& context, Endpoints& out) const {
    return ListEndpoints(context, cluster_, out);
  }

 private:
  bool cluster_ = false;
};

class StatusCommand final : public EndpointCommand {
 public:
  Outcome Run(Context& context, const std::vector<std::string>&) override {
    Endpoints listed;
    if (Outcome failed = List(context, listed)) return failed;
    const std::vector<std::string>& endpoints = listed.addresses;
    std::vector<EndpointStatus> list;
    for (const std::string& endpoint : endpoints) {
      EndpointStatus one{endpoint, {}};
      const auto result = context.session.CallAt(endpoint, Kind::kRead, one.status,
                                                 Unary(&MaintenanceStub::Status));
      if (result.login_failed) {
        return context.session.ReportLogin(result, "read the metric coppice_applied_index");
      }
      if (result.ok()) {
        list.push_back(std::move(one));
      } else {
        fmt::print(stderr, "Failed to get the status of endpoint {} ({})\n", endpoint,
                   Explain(result.status));
      }
    }
    if (Outcome failed = context.printer.Statuses(list)) return failed;
    return list.size() == endpoints.size() ? listed.RequireAll() : Failure{kExitError, ""};
  }
};

class HealthCommand final : public EndpointCommand {
 public:
  Outcome Run(Context& context, const std::vector<std::string>&) override {
    Endpoints listed;
    if (Outcome failed = List(context, listed)) return failed;
    const std::vector<std::string>& endpoints = listed.addresses;
    std::vector<EndpointHealth> list(endpoints.size());
    std::vector<std::jthread> checks;
    for (std::size_t i = 0; i < endpoints.size(); ++i) {
      if (checks.size() == kParallelChecks) checks.clear();
      checks.emplace_back([&, i] { list[i] = Check(context, endpoints[i]); });
    }
    checks.clear();
    for (const std::string& name : listed.absent) list.push_back({name, false, 0, kNoClientUrl});
    const bool all = std::all_of(list.begin(), list.end(), [](const auto& h) { return h.healthy; });
    if (Outcome failed = context.printer.Healths(list)) return failed;
    return all ? Outcome() : Error("unhealthy cluster");
  }

 private:
  // As etcdctl: a read of any key, at the listener's default consistency.
  static EndpointHealth Check(Context& context, const std::string& endpoint) {
    etcdserverpb::RangeRequest request;
    etcdserverpb::RangeResponse reply;
    request.set_key("health");
    const auto begun = std::chrono::steady_clock::now();
    const Status status = context.session.CallAt(endpoint, reply, Unary(&KvStub::Range, request));
    const std::chrono::nanoseconds took = std::chrono::steady_clock::now() - begun;
    const bool healthy = status.ok() || status.code() == StatusCode::kPermissionDenied;
    const std::string error = healthy ? DescribeAlarms(context, endpoint) : Explain(status);
    return {endpoint, error.empty(), took.count(), error};
  }

  // Empty if no alarm is active.
  static std::string DescribeAlarms(Context& context, const std::string& endpoint) {
    etcdserverpb::AlarmResponse reply;
    const Status status = context.session.CallAt(endpoint, reply, Unary(&MaintenanceStub::Alarm));
    if (!status.ok() && status.code() != StatusCode::kUnimplemented) {
      return "Unable to fetch the alarm list";
    }
    std::string names;
    for (const auto& alarm : reply.alarms())
      names += etcdserverpb::AlarmType_Name(alarm.alarm()) + " ";
    return names.empty() ? "" : "Active Alarm(s): " + names + DescribeMemory(context, endpoint);
  }

  // Empty unless the node's status says that it lacks memory.
  static std::string DescribeMemory(Context& context, const std::string& endpoint) {
    etcdserverpb::StatusResponse reply;
    const Status status = context.session.CallAt(endpoint, reply, Unary(&MaintenanceStub::Status));
    if (!status.ok()) return "";
    for (const std::string& error : reply.errors()) {
      if (error.starts_with("out of memory")) return "(" + error + ")";
    }
    return "";
  }

  static constexpr std::size_t kParallelChecks = 16;
};

class HashKvCommand final : public EndpointCommand {
 public:
  void AddFlags(FlagSet& flags) override {
    EndpointCommand::AddFlags(flags);
    flags.Int("rev", &revision_, "hash up to this revision");
  }
  Outcome Run(Context& context, const std::vector<std::string>&) override {
    Endpoints listed;
    if (Outcome failed = List(context, listed)) return failed;
    const std::vector<std::string>& endpoints = listed.addresses;
    etcdserverpb::HashKVRequest request;
    request.set_revision(revision_);
    std::vector<EndpointHash> list;
    Outcome worst;
    for (const std::string& endpoint : endpoints) {
      EndpointHash one{endpoint, {}};
      const auto result = context.session.CallAt(endpoint, Kind::kRead, one.hash,
                                                 Unary(&MaintenanceStub::HashKV, request));
      if (result.login_failed) return context.session.Report(result);
      if (result.ok()) {
        list.push_back(std::move(one));
      } else {
        worst = Error(Explain(result.status));
        fmt::print(stderr, "Failed to get the hash of endpoint {} ({})\n", endpoint,
                   Explain(result.status));
      }
    }
    if (Outcome failed = context.printer.Hashes(list)) return failed;
    return worst ? worst : listed.RequireAll();
  }

 private:
  std::int64_t revision_ = 0;
};

}  // namespace

Outcome Endpoints::RequireAll() const {
  if (absent.empty()) return {};
  return Error(fmt::format("skipped {}: {}", fmt::join(absent, ", "), kNoClientUrl));
}

Outcome ListEndpoints(Context& context, bool cluster, Endpoints& out) {
  out.addresses = context.session.endpoints();
  if (out.addresses.empty()) return BadArgs("--endpoints names none");
  if (!cluster) return {};
  etcdserverpb::MemberListResponse reply;
  if (Outcome failed = ListMembers(context, /*linearizable=*/true, reply)) return failed;
  if (Outcome failed = UseOwnClientUrls(context, reply)) return failed;
  out.addresses.clear();
  for (const auto& member : reply.members()) {
    const auto& urls = member.clienturls();
    out.addresses.insert(out.addresses.end(), urls.begin(), urls.end());
    // As etcdctl, skip a member that was added and has not started: it has no name yet.
    if (urls.empty() && !member.name().empty()) out.absent.push_back(member.name());
  }
  return {};
}

void AddEndpointCommands(Commands& out) {
  AddCommand<StatusCommand>(out, {"endpoint status", "", "Prints the status of each endpoint"});
  AddCommand<HealthCommand>(
      out, {"endpoint health", "", "Checks that each endpoint answers a read and has no alarm"});
  AddCommand<HashKvCommand>(out,
                            {"endpoint hashkv", "", "Prints the hash of each endpoint's history"});
}

}  // namespace coppice::ctl
