#include "client/ctl/cluster_problems.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <map>
#include <nlohmann/json.hpp>
#include <tuple>

#include "client/ctl/text.h"
#include "common/base/printable.h"
#include "common/base/time.h"

namespace coppice::ctl {
namespace {

// One node of the report. What it lacks is 0 or empty.
struct ReportedNode {
  const nlohmann::json* json;

  const nlohmann::json& At(const std::string& path) const {
    static const nlohmann::json kNull;
    const nlohmann::json::json_pointer pointer("/" + path);
    return json->contains(pointer) ? json->at(pointer) : kNull;
  }
  std::int64_t Number(const std::string& path) const {
    return At(path).is_null() ? 0 : At(path).get<std::int64_t>();
  }
  double Percent(const std::string& used, const std::string& limit) const {
    const auto whole = static_cast<double>(Number(limit));
    return whole > 0 ? 100 * static_cast<double>(Number(used)) / whole : 0;
  }
  std::string name() const { return Printable(json->value("name", "")); }
  bool voter() const { return At("role") == "voter"; }

  // Empty if it is well.
  std::string condition() const {
    if (At("contact") == "unreachable") return "unreachable";
    if (At("contact") == "silent") return "not answering";
    if (At("state/draining") == true) return "";
    if (At("state/ready") == false) return "not ready";
    return Number("state/staleness_us") > 3 * kSecond ? "stale" : "";
  }
};

class ProblemFinder {
 public:
  explicit ProblemFinder(const nlohmann::json& report) {
    for (const nlohmann::json& node : report.at("nodes")) nodes_.push_back({&node});
    // The node that has applied most knows best.
    std::ranges::stable_sort(nodes_, std::greater(),
                             [](auto node) { return node.Number("state/applied"); });
  }

  std::vector<std::string> Find() {
    if (nodes_.empty()) return {};
    FindAttachment();
    FindAlarm(2, "NOSPACE", "Writes that need space are refused.");
    FindAlarm(4, "CORRUPT", "A voter's data differs from the others'.");
    FindQuorum();
    FindLost();
    FindFull("Quota", "figures/quota_used_bytes", "figures/quota_bytes");
    FindFull("Memory", "figures/resident_bytes", "figures/memory_limit_bytes");
    for (const std::string condition : {"unreachable", "not answering", "not ready", "stale"}) {
      const auto names =
          Names([&](auto node) { return node.condition() == condition && !IsVoterDown(node); });
      if (!names.empty()) Add(Counted(names.size(), "node") + " " + condition, Listed(names));
    }
    return std::move(problems_);
  }

 private:
  static std::string Counted(std::size_t count, std::string_view noun) {
    return fmt::format("{} {}{}", count, noun, count == 1 ? "" : "s");
  }
  static std::string Listed(const std::vector<std::string>& names) {
    return fmt::format("{}", fmt::join(names, ", "));
  }
  static bool IsVoterDown(ReportedNode node) {
    return node.voter() && (node.At("contact") == "unreachable" || node.At("contact") == "silent");
  }
  std::vector<std::string> Names(const std::function<bool(ReportedNode)>& wanted) const {
    std::vector<std::string> names;
    for (const ReportedNode node : nodes_) {
      if (wanted(node)) names.push_back(node.name());
    }
    std::ranges::sort(names);
    return names;
  }
  void Add(const std::string& title, const std::string& text) {
    problems_.push_back(title + ": " + text);
  }

  void FindAttachment() {
    constexpr int kLoading = 1;
    constexpr int kFencing = 3;
    constexpr int kDivergedBit = 256;
    const std::string advice = "See \"coppicectl attach status\".";
    for (const ReportedNode node : nodes_) {
      if ((node.Number("state/alarms") & kDivergedBit) != 0)
        return Add("Diverged from etcd", advice);
      const std::int64_t mode = node.Number("figures/attach_mode");
      if (node.At("id") != node.At("state/leader") || mode < kLoading || mode > kFencing) continue;
      if (node.Number("figures/attach_connected") == 0) return Add("etcd unreachable", advice);
      if (const double used =
              node.Percent("figures/attach_etcd_size_bytes", "figures/attach_etcd_quota_bytes");
          used > 80) {
        Add(fmt::format("etcd at {:.0f}% of its quota", used),
            "Compact and defragment etcd, or raise its quota.");
      }
      if (mode == kLoading) return Add("Loading from etcd", advice);
      if (mode == kFencing) return Add("Cutting over from etcd", advice);
    }
  }

  void FindAlarm(int bit, const std::string& name, const std::string& effect) {
    if ((nodes_.front().Number("state/alarms") & bit) == 0) return;
    const auto in_etcd = [bit](auto node) {
      return (node.Number("figures/attach_etcd_alarms") & bit) != 0;
    };
    if (std::ranges::any_of(nodes_, in_etcd)) {
      return Add("Alarm " + name + " in etcd", "Resolve it at etcd's own endpoints.");
    }
    const auto names =
        Names([bit](auto node) { return (node.Number("figures/own_alarms") & bit) != 0; });
    Add("Alarm " + name, names.empty() ? effect : "Raised for " + Listed(names) + ". " + effect);
  }

  void FindQuorum() {
    std::int64_t voters = -nodes_.front().Number("figures/nonvoters");
    std::int64_t up = 0;
    std::pair<std::int64_t, bool> newest;  // the highest term, and whether it has a leader
    for (const ReportedNode node : nodes_) {
      if (!node.voter()) continue;
      ++voters;
      if (!IsVoterDown(node) && node.Number("figures/nonvoter") == 0) ++up;
      newest = std::max(newest, {node.Number("state/term"), !node.At("state/leader").is_null()});
    }
    const std::string quorum =
        fmt::format("{} of {} voters answering; a quorum is {}.", up, voters, voters / 2 + 1);
    if (!newest.second) Add("No leader", quorum);
    const auto down = Names(IsVoterDown);
    if (!down.empty()) Add(Counted(down.size(), "voter") + " down", Listed(down) + ". " + quorum);
  }

  // By the events of the voter that has run longest. Another may have got the stop notice.
  void FindLost() {
    constexpr int kLeft = 6;
    constexpr int kStopped = 7;
    const ReportedNode witness = std::ranges::min(nodes_, {}, [](auto node) {
      return std::tuple(!node.voter() || node.At("figures/events").is_null(),
                        node.At("state/leader").is_null(), node.Number("figures/started_us"));
    });
    std::map<std::string, ReportedNode> last = LastEvents(witness);
    for (const ReportedNode node : nodes_) {
      last.erase(node.name());
      if (node.At("state/leader").is_null()) continue;
      for (const auto& [name, event] : LastEvents(node)) {
        if (event.Number("kind") == kStopped) last.erase(name);
      }
    }
    const Time since = std::max<Time>(witness.Number("figures/clock_us"), 0) - 3600 * kSecond;
    std::vector<std::string> lost;
    for (const auto& [name, event] : last) {
      if (event.Number("kind") == kLeft && !event.voter() && event.Number("at_us") > since)
        lost.push_back(name);
    }
    if (lost.empty()) return;
    Add(Counted(lost.size(), "node") + " lost",
        Listed(lost) + " left without a clean stop and did not return.");
  }
  // By name. An event has its node's name and role.
  static std::map<std::string, ReportedNode> LastEvents(ReportedNode voter) {
    std::map<std::string, ReportedNode> last;
    for (const nlohmann::json& event : voter.At("figures/events"))
      last[ReportedNode{&event}.name()] = {&event};
    return last;
  }

  void FindFull(const std::string& what, const std::string& used, const std::string& limit) {
    const auto percent = [&](ReportedNode node) { return node.Percent(used, limit); };
    const ReportedNode node = std::ranges::max(nodes_, {}, percent);
    if (percent(node) < 90) return;
    Add(what + " nearly full",
        fmt::format("{} uses {:.0f}% of {}.", node.name(), percent(node),
                    HumanBytes(static_cast<std::uint64_t>(node.Number(limit)))));
  }

  std::vector<ReportedNode> nodes_;
  std::vector<std::string> problems_;
};

}  // namespace

StatusOr<std::vector<std::string>> ClusterProblems(std::string_view report) {
  try {
    return ProblemFinder(nlohmann::json::parse(report)).Find();
  } catch (const nlohmann::json::exception& error) {
    return MakeStatus(StatusCode::kInternal, "malformed report: " + Printable(error.what()));
  }
}

}  // namespace coppice::ctl
