#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <cstdio>
#include <functional>
#include <future>
#include <thread>

#include "client/ctl/cluster_summary.h"
#include "client/ctl/command.h"
#include "client/ctl/requests.h"
#include "client/ctl/server_metrics.h"
#include "client/ctl/unused_flags.h"
#include "common/base/printable.h"
#include "common/ui/report_json.h"
#include "etcd/health.grpc.pb.h"

namespace coppice::ctl {
namespace {

class MemberListCommand final : public Command {
 public:
  void AddFlags(FlagSet& flags) override {
    flags.Text("consistency", &consistency_,
               "linearizable (l) or serializable (s); default: the listener's");
    flags.Suggest({"linearizable", "serializable"});
  }
  Outcome Run(Context& context, const std::vector<std::string>&) override {
    etcdserverpb::MemberListResponse reply;
    std::string metadata;
    bool serializable = false;
    if (Outcome failed = ConsistencyMetadata(consistency_, metadata, serializable)) return failed;
    if (metadata == "bounded" || metadata == "leased") {
      WarnOfUnusedFlag("consistency=" + metadata, "on member list, which takes l or s");
    }
    if (metadata == "linearizable" || metadata == "leased") {
      context.options.consistency = "linearizable";
    }
    if (Outcome failed = ListMembers(context, !serializable, reply)) return failed;
    return context.printer.Members(reply);
  }

 private:
  std::string consistency_;
};

// Calls `probe` for the nodes side by side, so that all hung ones together cost one timeout.
NodeProbes ProbeAll(const coppice::ClusterStatusResponse& status, const ui::ClusterReport& report,
                    const std::function<void(NodeProbe&)>& probe) {
  constexpr std::size_t kThreadsMax = 64;
  NodeProbes probes;
  std::vector<NodeProbe*> queue;
  for (const coppice::Node& node : status.nodes()) {
    if (node.id() == status.member_id() || !ShouldProbe(node, report)) continue;
    const auto [added, is_new] = probes.emplace(node.id(), NodeProbe{node});
    if (is_new) queue.push_back(&added->second);
  }
  std::atomic<std::size_t> next = 0;
  std::vector<std::jthread> threads;
  while (threads.size() < std::min(queue.size(), kThreadsMax)) {
    threads.emplace_back([&] {
      for (std::size_t i = next++; i < queue.size(); i = next++) probe(*queue[i]);
    });
  }
  threads.clear();
  return probes;
}

void ProbeHealth(const Session& session, NodeProbe& probe) {
  grpc::health::v1::HealthCheckResponse health;
  const auto check = [](const Stubs& stubs, grpc::ClientContext& call, auto& out) {
    return grpc::health::v1::Health::NewStub(stubs.channel)->Check(&call, {}, &out);
  };
  probe.answers = session.CallAt(probe.row.client_urls(0), health, check).ok();
  probe.row.set_healthy(health.status() == grpc::health::v1::HealthCheckResponse::SERVING);
  probe.row.set_requests_per_second(-1);
}

void ProbeNode(const Session& session, std::uint64_t cluster_id, NodeProbe& probe) {
  if (probe.row.role() == coppice::Node::PROXY) return ProbeHealth(session, probe);
  coppice::ClusterStatusResponse own;
  const client::CallResult called =
      session.CallAt(probe.row.client_urls(0), Kind::kRead, own, Unary(&AdminStub::ClusterStatus));
  // A learner refuses the call until it has the cluster's data.
  if (called.reached && called.status.code() == StatusCode::kUnavailable) {
    return ProbeHealth(session, probe);
  }
  if (!called.ok()) return;
  // A voter keeps its member ID through --force-new-cluster.
  if (own.cluster_id() != cluster_id) probe.other_cluster = own.cluster_id();
  probe.answers = own.member_id() == probe.row.id();
  for (const coppice::Node& row : own.nodes()) {
    if (row.id() == probe.row.id()) probe.row = row;
  }
}

// Leaves `report` as it is if the server sends none.
bool FetchReport(Session& session, ui::ClusterReport& report) {
  coppice::ClusterStatusRequest request;
  request.set_report_only(true);
  coppice::ClusterStatusResponse reply;
  const Outcome failed =
      session.Call(Kind::kRead, reply, Unary(&AdminStub::ClusterStatus, request));
  std::optional<ui::ClusterReport> parsed = failed ? std::nullopt : ui::ParseReport(reply.report());
  if (parsed) report = std::move(*parsed);
  return parsed.has_value();
}

// The server takes three seconds to tell a silent node from one that it is still connecting to, and
// only while it is polled. The probes use that time.
NodeProbes PollAndProbe(Session& session, const coppice::ClusterStatusResponse& status,
                        ui::ClusterReport& report) {
  constexpr int kPollsMax = 6;
  constexpr std::chrono::milliseconds kPollInterval(850);
  bool reports = FetchReport(session, report);
  const ui::ClusterReport first = report;
  const std::shared_future<NodeProbes> probes = std::async(std::launch::async, [&] {
    return ProbeAll(status, first,
                    [&](NodeProbe& probe) { ProbeNode(session, status.cluster_id(), probe); });
  });
  for (int polls = 1; reports; ++polls) {
    const auto next = std::chrono::steady_clock::now() + kPollInterval;
    const bool probed = probes.wait_until(next) == std::future_status::ready;
    if (probed && (polls >= kPollsMax || IsSettled(report, first, probes.get()))) break;
    std::this_thread::sleep_until(next);
    reports = FetchReport(session, report);
  }
  return probes.get();
}

// These two are for etcd, and for a listener with a namespace, which both lack ClusterStatus.
Outcome ListAsEtcd(Context& context, coppice::ClusterStatusResponse& status) {
  etcdserverpb::MemberListResponse members;
  if (Outcome failed = ListMembers(context, false, members)) return failed;
  status.set_cluster_id(members.header().cluster_id());
  for (const auto& member : members.members()) {
    coppice::Node& node = *status.add_nodes();
    node.set_name(member.name());
    node.set_id(member.id());
    node.set_role(member.islearner() ? coppice::Node::LEARNER : coppice::Node::VOTER);
    *node.mutable_client_urls() = member.clienturls();
    node.set_staleness_us(-1);
    node.set_requests_per_second(-1);
  }
  return {};
}

NodeProbes ProbeAsEtcd(const Session& session, const coppice::ClusterStatusResponse& status) {
  NodeProbes probes = ProbeAll(status, {}, [&session](NodeProbe& probe) {
    etcdserverpb::StatusResponse own;
    coppice::Node& row = probe.row;
    probe.answers = session.CallAt(row.client_urls(0), own, Unary(&MaintenanceStub::Status)).ok();
    row.set_healthy(probe.answers);
    row.set_is_leader(own.leader() == row.id());
    row.set_term(own.raftterm());
    row.set_revision(own.header().revision());
    row.set_applied_index(own.raftappliedindex());
    row.set_lag_entries(std::max(own.raftindex(), row.applied_index()) - row.applied_index());
  });
  std::uint64_t furthest = 0;
  for (const auto& [id, probe] : probes) {
    furthest = std::max(furthest, probe.row.applied_index() + probe.row.lag_entries());
  }
  for (auto& [id, probe] : probes) probe.row.set_lag_entries(furthest - probe.row.applied_index());
  return probes;
}

class ClusterCommand final : public Command {
 public:
  void AddFlags(FlagSet& flags) override {
    flags.Bool("utilization", &utilization_,
               "print each tier's utilization even if standard error is not a terminal");
  }
  Outcome Run(Context& context, const std::vector<std::string>&) override {
    coppice::ClusterStatusResponse reply;
    bool unknown = false;
    Outcome failed =
        context.session.Call(Kind::kRead, reply, Unary(&AdminStub::ClusterStatus), unknown);
    if (failed && unknown) failed = ListAsEtcd(context, reply);
    if (failed && !context.options.credentials.user.empty())
      PrintUnreadyEndpoints(context, *failed);
    if (failed) return failed;
    Sort(reply);
    ui::ClusterReport report;
    const NodeProbes probes = unknown ? ProbeAsEtcd(context.session, reply)
                                      : PollAndProbe(context.session, reply, report);
    ClusterFindings findings = Summarize(report, probes, reply);
    if (report.nodes().empty()) {
      if (!unknown)
        findings.problems.emplace_back("Only alarms were checked: the server sent no report.");
      AddAlarms(context, findings.problems);
    }
    for (const std::string& problem : findings.problems) reply.add_problems(problem);
    failed = context.printer.Cluster(reply, findings);
    if (!failed && context.options.write_out != "json") PrintFindings(reply, findings);
    return failed;
  }

 private:
  // A login needs a quorum, but /readyz needs no login.
  static void PrintUnreadyEndpoints(const Context& context, const Failure& failure) {
    constexpr std::string_view kFailed = " failed: ";
    if (!failure.message.ends_with(kLoginNeedsQuorum)) return;
    for (const std::string& endpoint : context.session.endpoints()) {
      const std::string checks = FetchPage(endpoint, "/readyz", context.options).value_or("");
      const std::size_t found = checks.find(kFailed);
      if (found == std::string::npos) continue;
      const std::string reason = checks.substr(found + kFailed.size());
      fmt::print(stderr, "{} is unready: {}.\n", Printable(endpoint),
                 Printable(reason.substr(0, reason.find('\n'))));
    }
  }

  // Programs take every line of the standard output for a node, and other output for trouble.
  void PrintFindings(const coppice::ClusterStatusResponse& reply,
                     const ClusterFindings& findings) const {
    const auto print = [](const std::string& line) { fmt::print(stderr, "{}\n", line); };
    std::fflush(stdout);
    std::ranges::for_each(findings.problems, print);
    for (const coppice::Node& node : reply.nodes()) {
      if (!findings.unready.contains(node.id())) continue;
      print(
          fmt::format("{} is unready: {}", Printable(node.name()), findings.unready.at(node.id())));
    }
    if (!utilization_ && findings.verdict.empty() && isatty(STDERR_FILENO) == 0) return;
    print(UtilizationLine(findings));
    std::ranges::for_each(findings.caveats, print);
    if (!findings.verdict.empty()) print(findings.verdict);
  }

  static void AddAlarms(Context& context, std::vector<std::string>& problems) {
    etcdserverpb::AlarmResponse alarms;
    const Outcome failed =
        context.session.Call(Kind::kRead, alarms, Unary(&MaintenanceStub::Alarm));
    if (failed) problems.emplace_back("Alarms unknown: \"coppicectl alarm list\" shows the cause.");
    for (const auto& alarm : alarms.alarms()) {
      problems.push_back(fmt::format("Alarm {}: Raised for {:x}.",
                                     etcdserverpb::AlarmType_Name(alarm.alarm()),
                                     alarm.memberid()));
    }
  }

  // By tier, then by name, v2 before v10.
  static void Sort(coppice::ClusterStatusResponse& reply) {
    std::sort(reply.mutable_nodes()->begin(), reply.mutable_nodes()->end(),
              [](const coppice::Node& a, const coppice::Node& b) {
                const auto key = [](const coppice::Node& n) {
                  return std::tuple(n.role(), n.name().size(), n.name());
                };
                return key(a) < key(b);
              });
  }

  bool utilization_ = false;
};

}  // namespace

Outcome ListMembers(Context& context, bool linearizable, etcdserverpb::MemberListResponse& reply) {
  etcdserverpb::MemberListRequest request;
  request.set_linearizable(linearizable);
  return context.session.Call(Kind::kRead, reply, Unary(&ClusterStub::MemberList, request));
}

void AddClusterCommands(Commands& out) {
  AddCommand<MemberListCommand>(out,
                                {"member list", "", "Lists the cluster's voters and learners"});
  AddCommand<ClusterCommand>(
      out, {"cluster", "",
            "Shows all tiers: role, term, revision, lag, staleness, load, upstreams and problems"});
}

}  // namespace coppice::ctl
