#include "client/ctl/cluster_summary.h"

#include <absl/strings/str_replace.h>
#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <vector>

#include "common/base/printable.h"

namespace coppice::ctl {
namespace {

// The server has escaped the names in its text, so quotes and backslashes stay as they are.
std::string ReportedText(const std::string& text) {
  return absl::StrReplaceAll(Printable(text), {{R"(\\)", R"(\)"}, {R"(\")", R"(")"}});
}

// Returns an empty message if the report lacks the node.
const ui::NodeReport& ReportOn(std::uint64_t id, const ui::ClusterReport& report) {
  const auto found = std::find_if(report.nodes().begin(), report.nodes().end(),
                                  [id](const ui::NodeReport& node) { return node.id() == id; });
  return found == report.nodes().end() ? ui::NodeReport::default_instance() : *found;
}

ClusterFindings FindingsOf(const ui::ClusterReport& report) {
  ClusterFindings findings;
  for (const ui::Problem& problem : report.problems()) {
    auto& list = problem.level() == "quiet" ? findings.caveats : findings.problems;
    list.push_back(ReportedText(problem.title()) + ": " + ReportedText(problem.text()));
  }
  for (const ui::ClusterReport::Use& use : report.utilization()) {
    if (!use.has_ratio()) continue;
    findings.utilization.push_back(
        {ReportedText(use.resource()), ReportedText(use.label()), use.ratio()});
  }
  findings.limited_by = ReportedText(report.verdict().resource());
  findings.verdict = ReportedText(report.verdict().text());
  return findings;
}

void FillRow(const ui::NodeReport& heard, coppice::Node& row) {
  const ui::State& state = heard.state();
  row.set_healthy(state.ready() && !state.draining());
  row.set_requests_per_second(-1);
  if (row.role() == coppice::Node::PROXY) return;
  row.set_is_leader(state.leader() == row.id());
  row.set_term(state.term());
  row.set_revision(state.revision());
  row.set_applied_index(state.applied());
  row.set_staleness_us(state.staleness_us());
}

// Adds what only other nodes know about one that is alive.
void AddOutsideView(const ui::NodeReport& heard, coppice::Node& row, ClusterFindings& findings) {
  row.set_lag_entries(std::max(row.lag_entries(), heard.lag()));
  if (heard.has_unready() || !row.healthy()) {
    row.set_healthy(false);
    findings.unready[row.id()] =
        heard.has_unready() ? ReportedText(heard.unready()) : "its /readyz gives the reason";
  }
  if (!heard.has_peer_urls()) return;
  row.set_healthy(false);
  findings.problems.push_back(
      fmt::format("Peer URL unreachable: {} answers clients, but not at {} ({}). Check its "
                  "--advertise-peer-urls.",
                  Printable(row.name()), ReportedText(heard.peer_urls()),
                  heard.has_error() ? ReportedText(heard.error()) : "no answer"));
}

}  // namespace

bool ShouldProbe(const coppice::Node& node, const ui::ClusterReport& report) {
  return !node.client_urls().empty() &&
         !ReportOn(node.id(), report).unready().starts_with("joining: ");
}

bool IsSettled(const ui::ClusterReport& report, const ui::ClusterReport& first,
               const NodeProbes& probes) {
  return std::none_of(report.nodes().begin(), report.nodes().end(), [&](const auto& node) {
    if (node.contact() == ui::NodeReport::CONNECTING) return true;
    const auto probe = probes.find(node.id());
    return probe != probes.end() && !probe->second.answers && node.has_figures() &&
           node.figures().clock_us() == ReportOn(node.id(), first).figures().clock_us();
  });
}

ClusterFindings Summarize(const ui::ClusterReport& report, const NodeProbes& probes,
                          coppice::ClusterStatusResponse& status) {
  ClusterFindings findings = FindingsOf(report);
  std::vector<std::string> unreached;
  for (coppice::Node& row : *status.mutable_nodes()) {
    const ui::NodeReport& heard = ReportOn(row.id(), report);
    const auto found = probes.find(row.id());
    const NodeProbe* const probe = found == probes.end() ? nullptr : &found->second;
    if (row.role() == coppice::Node::PROXY) row.set_requests_per_second(-1);
    if (probe != nullptr && probe->other_cluster != 0) {
      findings.problems.push_back(fmt::format(
          "Another cluster: The address of {} belongs to cluster {:x}, not {:x}. Stop the nodes of "
          "the wrong one.",
          Printable(row.name()), probe->other_cluster, status.cluster_id()));
      continue;
    }
    if (probe != nullptr && probe->answers) {
      row = probe->row;
    } else if (row.id() != status.member_id()) {
      // A client URL may be valid only on another network, as with containers or a forwarded port.
      if (!heard.has_state()) continue;
      FillRow(heard, row);
      if (probe != nullptr || row.client_urls().empty()) unreached.push_back(Printable(row.name()));
    }
    AddOutsideView(heard, row, findings);
  }
  if (unreached.empty()) return findings;
  findings.caveats.push_back(
      fmt::format("Client URL not reachable from here: The rows of {} come from the server.",
                  fmt::join(unreached, ", ")));
  return findings;
}

std::string UtilizationLine(const ClusterFindings& findings) {
  std::vector<std::string> parts;
  for (const ClusterFindings::Use& use : findings.utilization) {
    parts.push_back(fmt::format("{} {:.0f}%", use.label, 100 * use.ratio));
  }
  if (parts.empty()) parts.emplace_back("unknown");
  return fmt::format("Utilization: {}", fmt::join(parts, ", "));
}

}  // namespace coppice::ctl
