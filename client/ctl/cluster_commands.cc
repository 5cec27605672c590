#include <fmt/format.h>
#include <fmt/ranges.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <cstdio>
#include <nlohmann/json.hpp>
#include <thread>

#include "client/ctl/cluster_problems.h"
#include "client/ctl/command.h"
#include "client/ctl/requests.h"
#include "client/ctl/server_metrics.h"
#include "client/ctl/unused_flags.h"
#include "common/base/printable.h"
#include "etcd/health.grpc.pb.h"

namespace coppice::ctl {
namespace {

Outcome ListMembers(Context& context, bool linearizable, etcdserverpb::MemberListResponse& reply) {
  etcdserverpb::MemberListRequest request;
  request.set_linearizable(linearizable);
  return context.session.Call(Kind::kRead, reply,
                              [&](const Stubs& stubs, grpc::ClientContext& call, auto& out) {
                                return stubs.cluster->MemberList(&call, request, &out);
                              });
}

class MemberListCommand final : public Command {
 public:
  std::string name() const override { return "member list"; }
  std::string usage() const override { return ""; }
  std::string summary() const override { return "Lists the cluster's voters and learners"; }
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

class ClusterCommand final : public Command {
 public:
  std::string name() const override { return "cluster"; }
  std::string usage() const override { return ""; }
  std::string summary() const override {
    return "Shows all tiers: role, term, revision, lag, staleness, load, upstreams and problems";
  }
  void AddFlags(FlagSet& flags) override {
    flags.Bool("utilization", &utilization_,
               "print each tier's utilization even if standard error is not a terminal");
  }
  Outcome Run(Context& context, const std::vector<std::string>&) override {
    coppice::ClusterStatusResponse reply;
    bool unknown = false;
    Outcome failed = context.session.Call(
        Kind::kRead, reply, [&](const Stubs& stubs, grpc::ClientContext& call, auto& out) {
          grpc::Status status = stubs.admin->ClusterStatus(&call, {}, &out);
          unknown = status.error_code() == grpc::StatusCode::UNIMPLEMENTED;
          return status;
        });
    if (failed && unknown) failed = AskEach(context, reply);
    if (failed && !context.options.credentials.user.empty())
      PrintUnreadyEndpoints(context, *failed);
    if (failed) return failed;
    Sort(reply);
    const std::string report = unknown ? "" : FetchReport(context);
    const std::optional<ClusterFindings> reported = ParseFindings(report);
    ClusterFindings findings = reported.value_or(ClusterFindings());
    if (!unknown) AskOthers(context, reply, findings);
    if (!unknown && !reported) {
      findings.problems.emplace_back("Only alarms were checked: the server sent no report.");
    }
    if (!reported) AddAlarms(context, findings.problems);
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
    print(findings.UtilizationLine());
    std::ranges::for_each(findings.caveats, print);
    if (!findings.verdict.empty()) print(findings.verdict);
  }

  // The server takes three seconds to tell a silent node from one that it is still connecting to.
  // Empty if the server has no report.
  static std::string FetchReport(Context& context) {
    constexpr int kPollsMax = 5;
    coppice::ClusterStatusRequest request;
    request.set_report_only(true);
    for (int polls = 1;; ++polls) {
      coppice::ClusterStatusResponse reply;
      const Outcome failed = context.session.Call(
          Kind::kRead, reply, [&](const Stubs& stubs, grpc::ClientContext& call, auto& out) {
            return stubs.admin->ClusterStatus(&call, request, &out);
          });
      if (failed) return "";
      const bool settled = reply.report().find(R"("contact":"connecting")") == std::string::npos;
      if (settled || polls == kPollsMax) return reply.report();
      std::this_thread::sleep_for(std::chrono::milliseconds(850));
    }
  }

  static void AddAlarms(Context& context, std::vector<std::string>& problems) {
    etcdserverpb::AlarmResponse alarms;
    const Outcome failed = context.session.Call(
        Kind::kRead, alarms, [](const Stubs& stubs, grpc::ClientContext& call, auto& out) {
          return stubs.maintenance->Alarm(&call, {}, &out);
        });
    if (failed) problems.emplace_back("Alarms unknown: \"coppicectl alarm list\" shows the cause.");
    for (const auto& alarm : alarms.alarms()) {
      problems.push_back(fmt::format("Alarm {}: Raised for {:x}.",
                                     etcdserverpb::AlarmType_Name(alarm.alarm()),
                                     alarm.memberid()));
    }
  }

  // A node knows only its own figures, so each row is what its node says of itself, but for the lag
  // of which it has not heard. Afterwards, `findings.unready` has the nodes that answer but are not
  // ready.
  static void AskOthers(Context& context, coppice::ClusterStatusResponse& reply,
                        ClusterFindings& findings) {
    std::vector<coppice::Node*> unanswered;
    for (coppice::Node& node : *reply.mutable_nodes()) {
      const bool proxy = node.role() == coppice::Node::PROXY;
      if (proxy) node.set_requests_per_second(-1);
      const std::size_t problems_before = findings.problems.size();
      bool answers = node.id() == reply.member_id();
      answers = answers || FillJoiningRow(findings, node);
      if (!answers && !node.client_urls().empty())
        answers =
            proxy ? AskHealth(context, node) : AskRow(context, reply.cluster_id(), node, findings);
      if (answers) node.set_lag_entries(std::max(node.lag_entries(), findings.LagOf(node.id())));
      if (!answers) {
        findings.unready.erase(node.id());
        if (findings.problems.size() == problems_before) unanswered.push_back(&node);
      } else if (!node.healthy() || findings.unready.contains(node.id())) {
        node.set_healthy(false);
        findings.unready.emplace(node.id(), "its /readyz gives the reason");
      }
      if (!answers || !findings.unreachable_at.contains(node.id())) continue;
      node.set_healthy(false);
      findings.problems.push_back(
          fmt::format("Peer URL unreachable: {} answers clients, but not at {}. Check its "
                      "--advertise-peer-urls.",
                      Printable(node.name()), findings.unreachable_at.at(node.id())));
    }
    if (!unanswered.empty()) FillFromReport(FetchReport(context), unanswered, findings);
  }

  // A client URL may be valid only on another network, as with containers or a forwarded port.
  // `report` must be newer than the failed calls, or it could vouch for a node that has just died.
  static void FillFromReport(const std::string& report, const std::vector<coppice::Node*>& nodes,
                             ClusterFindings& findings) {
    const std::optional<ClusterFindings> fresh = ParseFindings(report);
    if (!fresh) return;
    std::vector<std::string> names;
    try {
      const nlohmann::json rows = nlohmann::json::parse(report).at("nodes");
      for (coppice::Node* node : nodes) {
        const std::string id = fmt::format("{:x}", node->id());
        const auto row = std::find_if(rows.begin(), rows.end(), [&](const nlohmann::json& each) {
          return each.at("id") == id;
        });
        if (row == rows.end() || row->at("contact") != "ok" || !row->contains("state")) continue;
        const nlohmann::json& state = row->at("state");
        if (node->role() != coppice::Node::PROXY) {
          node->set_is_leader(state.at("leader") == id);
          node->set_term(state.at("term").get<std::uint64_t>());
          node->set_revision(state.at("revision").get<std::int64_t>());
          node->set_applied_index(state.at("applied").get<std::uint64_t>());
          node->set_lag_entries(fresh->LagOf(node->id()));
          node->set_staleness_us(state.at("staleness_us").get<std::int64_t>());
        }
        node->set_requests_per_second(-1);
        const auto unready = fresh->unready.find(node->id());
        if (unready != fresh->unready.end()) findings.unready.insert(*unready);
        node->set_healthy(state.at("ready").get<bool>() && !state.at("draining").get<bool>() &&
                          unready == fresh->unready.end());
        names.push_back(Printable(node->name()));
      }
    } catch (const nlohmann::json::exception&) {
      findings.problems.emplace_back("Malformed report: Some nodes' health is unknown.");
    }
    if (names.empty()) return;
    findings.caveats.push_back(
        fmt::format("Client URL not reachable from here: The rows of {} come from the server.",
                    fmt::join(names, ", ")));
  }

  // A joining node may be unable to answer clients, or to log them in, until it has the data.
  static bool FillJoiningRow(const ClusterFindings& findings, coppice::Node& node) {
    const auto found = findings.joining.find(node.id());
    if (found == findings.joining.end()) return false;
    node.set_term(found->second.term);
    node.set_revision(found->second.revision);
    node.set_applied_index(found->second.applied);
    return true;
  }

  // These two return whether the node answers.
  static bool AskHealth(Context& context, coppice::Node& node) {
    grpc::health::v1::HealthCheckResponse health;
    const Status called = context.session.CallAt(
        node.client_urls(0), health, [](const Stubs& stubs, grpc::ClientContext& call, auto& out) {
          return grpc::health::v1::Health::NewStub(stubs.channel)->Check(&call, {}, &out);
        });
    node.set_healthy(called.ok() &&
                     health.status() == grpc::health::v1::HealthCheckResponse::SERVING);
    return called.ok();
  }

  static bool AskRow(Context& context, std::uint64_t cluster_id, coppice::Node& node,
                     ClusterFindings& findings) {
    coppice::ClusterStatusResponse own;
    const client::CallResult called =
        context.session.CallAt(node.client_urls(0), Kind::kRead, own,
                               [](const Stubs& stubs, grpc::ClientContext& call, auto& out) {
                                 return stubs.admin->ClusterStatus(&call, {}, &out);
                               });
    // A learner refuses the call until it has the cluster's data.
    if (!called.ok()) {
      return called.reached && called.status.code() == StatusCode::kUnavailable &&
             AskHealth(context, node);
    }
    // A voter keeps its member ID through --force-new-cluster.
    if (own.cluster_id() != cluster_id) {
      findings.problems.push_back(fmt::format(
          "Another cluster: The address of {} belongs to cluster {:x}, not {:x}. Stop the nodes of "
          "the wrong one.",
          Printable(node.name()), own.cluster_id(), cluster_id));
      return false;
    }
    if (own.member_id() != node.id()) return false;
    for (const coppice::Node& row : own.nodes()) {
      if (row.id() == node.id()) node = row;
    }
    return true;
  }

  // A server without our own call, such as etcd: what its members say of themselves.
  static Outcome AskEach(Context& context, coppice::ClusterStatusResponse& reply) {
    etcdserverpb::MemberListResponse members;
    if (Outcome failed = ListMembers(context, false, members)) return failed;
    reply.set_cluster_id(members.header().cluster_id());
    std::uint64_t furthest = 0;
    for (const auto& member : members.members()) {
      coppice::Node& node = *reply.add_nodes();
      node.set_name(member.name());
      node.set_id(member.id());
      node.set_role(member.islearner() ? coppice::Node::LEARNER : coppice::Node::VOTER);
      *node.mutable_client_urls() = member.clienturls();
      node.set_staleness_us(-1);
      node.set_requests_per_second(-1);
      etcdserverpb::StatusResponse status;
      if (member.clienturls().empty()) continue;
      const Status called =
          context.session.CallAt(member.clienturls(0), status,
                                 [&](const Stubs& stubs, grpc::ClientContext& call, auto& out) {
                                   return stubs.maintenance->Status(&call, {}, &out);
                                 });
      node.set_healthy(called.ok());
      node.set_is_leader(called.ok() && status.leader() == member.id());
      node.set_term(status.raftterm());
      node.set_revision(status.header().revision());
      node.set_applied_index(status.raftappliedindex());
      furthest = std::max({furthest, status.raftappliedindex(), status.raftindex()});
    }
    for (coppice::Node& node : *reply.mutable_nodes()) {
      if (node.healthy()) node.set_lag_entries(furthest - node.applied_index());
    }
    return {};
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

void AddClusterCommands(Commands& out) {
  out.push_back(std::make_unique<MemberListCommand>());
  out.push_back(std::make_unique<ClusterCommand>());
}

}  // namespace coppice::ctl
