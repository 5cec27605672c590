#include "client/ctl/cluster_problems.h"

#include <absl/strings/str_replace.h>
#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <cstdlib>
#include <nlohmann/json.hpp>

#include "common/base/printable.h"

namespace coppice::ctl {
namespace {

// The server has escaped the names in its text, so quotes and backslashes stay as they are.
std::string ReportedText(const nlohmann::json& text) {
  return absl::StrReplaceAll(Printable(text.get<std::string>()),
                             {{R"(\\)", R"(\)"}, {R"(\")", R"(")"}});
}

ClusterFindings FindingsOf(const nlohmann::json& report) {
  ClusterFindings findings;
  for (const nlohmann::json& problem : report.at("problems")) {
    auto& list = problem.at("level") == "quiet" ? findings.caveats : findings.problems;
    list.push_back(ReportedText(problem.at("title")) + ": " + ReportedText(problem.at("text")));
  }
  for (const nlohmann::json& use : report.at("utilization")) {
    if (use.at("ratio").is_null()) continue;
    findings.utilization.push_back({ReportedText(use.at("resource")), ReportedText(use.at("label")),
                                    use.at("ratio").get<double>()});
  }
  if (const nlohmann::json& verdict = report.at("verdict"); !verdict.is_null()) {
    findings.limited_by = ReportedText(verdict.at("resource"));
    findings.verdict = ReportedText(verdict.at("text"));
  }
  for (const nlohmann::json& node : report.at("nodes")) {
    const nlohmann::json state = node.value("state", nlohmann::json::object());
    const std::uint64_t id = std::strtoull(node.at("id").get<std::string>().c_str(), nullptr, 16);
    if (node.contains("lag")) findings.lag[id] = node.at("lag").get<std::uint64_t>();
    if (node.contains("unready")) findings.unready[id] = ReportedText(node.at("unready"));
    if (node.value("unready", "").starts_with("joining: ")) {
      findings.joining[id] = {state.value("term", std::uint64_t{0}),
                              state.value("revision", std::int64_t{0}),
                              state.value("applied", std::uint64_t{0})};
    }
    if (!node.contains("peer_urls")) continue;
    findings.unreachable_at[id] = fmt::format("{} ({})", ReportedText(node.at("peer_urls")),
                                              ReportedText(node.value("error", "no answer")));
  }
  return findings;
}

}  // namespace

std::string ClusterFindings::UtilizationLine() const {
  std::vector<std::string> parts;
  for (const Use& use : utilization)
    parts.push_back(fmt::format("{} {:.0f}%", use.label, 100 * use.ratio));
  if (parts.empty()) parts.emplace_back("unknown");
  return fmt::format("Utilization: {}", fmt::join(parts, ", "));
}

std::optional<ClusterFindings> ParseFindings(std::string_view report) {
  try {
    return FindingsOf(nlohmann::json::parse(report));
  } catch (const nlohmann::json::exception&) {
    return std::nullopt;
  }
}

}  // namespace coppice::ctl
