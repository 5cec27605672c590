#include "common/ui/problems.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <functional>
#include <map>
#include <tuple>
#include <utility>

#include "absl/strings/str_replace.h"
#include "common/api/http/http.h"
#include "common/base/memory_plan.h"
#include "common/base/printable.h"

namespace coppice::ui {
namespace {

constexpr Micros kStaleAfter = 3 * kSecond;
constexpr std::uint64_t kStampsAheadMax = 2 * kSecond;
constexpr Micros kLostFor = 3600 * kSecond;
constexpr double kNearlyFullPercent = 90;
constexpr double kEtcdNearlyFullPercent = 80;
constexpr std::size_t kListedMax = 20;
constexpr std::size_t kCertificatesListedMax = 5;
// Values of mvcc::AttachMode. The cluster depends on etcd from the first to the second.
constexpr std::uint64_t kAttachLoading = 1;
constexpr std::uint64_t kAttachFencing = 3;
constexpr std::uint64_t kAttachDiverged = 5;

using Number = std::uint64_t (Figures::*)() const;
using Texts = const google::protobuf::RepeatedPtrField<std::string>& (Figures::*)() const;

Problem MakeProblem(const char* level, const std::string& title, const std::string& text) {
  Problem problem;
  problem.set_level(level);
  problem.set_title(title);
  problem.set_text(text);
  return problem;
}

bool Is(const Event& event, ClusterEvent::Kind kind) {
  return event.kind() == static_cast<std::uint32_t>(kind);
}

std::string Counted(std::size_t count, std::string_view noun) {
  return fmt::format("{} {}{}", count, noun, count == 1 ? "" : "s");
}

std::string Listed(std::span<const std::string> names) {
  if (names.size() <= kListedMax) return fmt::format("{}", fmt::join(names, ", "));
  return fmt::format("{} and {} more", Listed(names.first(kListedMax)), names.size() - kListedMax);
}

double PercentUsed(std::uint64_t used, std::uint64_t limit) {
  return limit == 0 ? 0 : 100 * static_cast<double>(used) / static_cast<double>(limit);
}

// The node that has applied most knows the replicated state best. Null if none has answered.
const Figures* NewestOf(NodeViews nodes) {
  const Figures* newest = nullptr;
  for (const NodeView& node : nodes) {
    if (node.figures == nullptr) continue;
    if (newest == nullptr || node.figures->state().applied() > newest->state().applied()) {
      newest = node.figures;
    }
  }
  return newest;
}

std::string SpareText(const Quorum& quorum) {
  if (!quorum.has_spare() || quorum.spare() < 0) return "";
  if (quorum.spare() == 0) return "One more failure stops writes.";
  return Counted(static_cast<std::size_t>(quorum.spare()), "more voter") + " may fail.";
}

// By printable name.
std::map<std::string, const Event*> LastEvents(const Figures& voter) {
  std::map<std::string, const Event*> last;
  for (const Event& event : voter.events()) last[Printable(event.name())] = &event;
  return last;
}

std::string NodesWith(const NamespaceOverlap::Side& side, NodeViews nodes) {
  std::vector<std::string> names;
  for (const NodeView& node : nodes) {
    if (node.figures == nullptr || !side.lists.contains(node.figures->namespaces_digest()))
      continue;
    names.push_back(node.name);
  }
  std::ranges::sort(names);
  return Listed(names);
}

class ProblemFinder {
 public:
  explicit ProblemFinder(NodeViews nodes) : nodes_(nodes), leader_(FindLeader(nodes)) {}

  std::vector<Problem> Find(std::size_t omitted) {
    FindAttachment();
    FindAlarm(mvcc::AlarmType::kNoSpace, "Alarm NOSPACE", "Writes that need space are refused.");
    FindAlarm(mvcc::AlarmType::kCorrupt, "Alarm CORRUPT",
              "A voter's data differs from the others'.");
    FindQuorum();
    FindCertificates("error", "Certificate not valid", &Figures::invalid_certificates);
    FindCertificates("warning", "Certificate due for renewal", &Figures::due_certificates);
    FindLost();
    FindStampsAhead();
    FindFull("Quota nearly full", &Figures::quota_used_bytes, &Figures::quota_bytes);
    FindFull("Memory nearly full", &Figures::resident_bytes, &Figures::memory_limit_bytes);
    for (const std::string status : {"unreachable", "not answering", "not ready", "stale"}) {
      const auto names = Names([&status](const NodeView& node) {
        return HealthOf(node).status == status && !(node.voter() && node.down());
      });
      if (names.empty()) continue;
      Add("warning", fmt::format("{} {}", Counted(names.size(), "node"), status), Listed(names),
          status == "not ready" ? Joins() : "");
    }
    FindArchives(ArchiveState::kInGap, "Archive has a gap",
                 "New writes cannot be restored from it until its next base.");
    FindArchives(ArchiveState::kBehind, "Archive is behind",
                 "Later writes cannot be restored from it.");
    FindKeptStores();
    FindUnmeasured();
    if (omitted > 0)
      Add("quiet", Counted(omitted, "more node") + " not shown", "The figures leave them out.");
    return std::move(problems_);
  }

 private:
  void Add(const char* level, const std::string& title, const std::string& text,
           const std::string& detail = "") {
    problems_.emplace_back(MakeProblem(level, title, text)).set_detail(detail);
  }

  std::vector<std::string> Names(const std::function<bool(const NodeView&)>& wanted) const {
    std::vector<std::string> names;
    for (const NodeView& node : nodes_) {
      if (wanted(node)) names.push_back(node.name);
    }
    std::ranges::sort(names);
    return names;
  }

  std::vector<std::string> Reporting(const std::function<bool(const Figures&)>& wanted) const {
    return Names(
        [&](const NodeView& node) { return node.figures != nullptr && wanted(*node.figures); });
  }

  std::string Joins() const {
    std::vector<std::string> joins;
    for (const NodeView& node : nodes_) {
      if (node.figures == nullptr || !node.figures->unready().starts_with(kJoiningPrefix)) continue;
      joins.push_back(fmt::format("{} is {}.", node.name, Printable(node.figures->unready())));
    }
    std::ranges::sort(joins);
    joins.resize(std::min(joins.size(), kListedMax));
    return fmt::format("{}", fmt::join(joins, " "));
  }

  void FindAttachment() {
    const std::string advice = "See \"coppicectl attach status\".";
    const auto diverged = [](const Figures& node) {
      return (node.state().alarms() & api::kDivergedBit) != 0 ||
             node.attach_mode() == kAttachDiverged;
    };
    if (!Reporting(diverged).empty()) {
      return Add("error", "Diverged from etcd", advice,
                 "All requests fail. Point the clients at etcd, and attach a new cluster.");
    }
    const auto found = std::ranges::find(nodes_, leader_, &NodeView::id);
    if (found == nodes_.end() || found->figures == nullptr) return;
    const Figures& leader = *found->figures;
    if (leader.attach_mode() < kAttachLoading || leader.attach_mode() > kAttachFencing) return;
    if (leader.attach_connected() == 0) {
      return Add("error", "etcd unreachable", advice, "Writes and linearizable reads fail.");
    }
    const double used =
        PercentUsed(leader.attach_etcd_size_bytes(), leader.attach_etcd_quota_bytes());
    if (used > kEtcdNearlyFullPercent) {
      Add("warning", fmt::format("etcd at {:.0f}% of its quota", used),
          "Compact and defragment etcd, or raise its quota.");
    }
    if (leader.attach_mode() == kAttachLoading) {
      Add("warning", "Loading from etcd", advice,
          "Reads and watches wait until the load is complete.");
    } else if (leader.attach_mode() == kAttachFencing) {
      Add("warning", "Cutting over from etcd", advice, "Writes wait until the cutover has ended.");
    }
  }

  void FindAlarm(mvcc::AlarmType type, const std::string& title, const std::string& effect) {
    const api::AlarmBits bit = api::BitOf(type);
    const Figures* const newest = NewestOf(nodes_);
    if (newest == nullptr || (newest->state().alarms() & bit) == 0) return;
    const auto in_etcd = [bit](const Figures& node) {
      return (node.attach_etcd_alarms() & bit) != 0;
    };
    if (!Reporting(in_etcd).empty()) {
      return Add("error", title + " in etcd", "Resolve it at etcd's own endpoints.",
                 "Until then, etcd refuses writes.");
    }
    const auto names =
        Reporting([bit](const Figures& node) { return (node.own_alarms() & bit) != 0; });
    Add("error", title, names.empty() ? effect : "Raised for " + Listed(names) + ". " + effect);
  }

  void FindQuorum() {
    const Quorum quorum = QuorumOf(nodes_);
    const std::string text = quorum.voters() == 0
                                 ? "This node has not reached any voter."
                                 : fmt::format("{} of {} voters answering; a quorum is {}.",
                                               quorum.up(), quorum.voters(), quorum.needed());
    const auto may_know_leader = [](const NodeView& node) {
      return node.voter() && node.contact == NodeReport::CONNECTING;
    };
    if (leader_ == NodeId() && Names(may_know_leader).empty()) Add("error", "No leader", text);
    const auto down = Names([](const NodeView& node) { return node.voter() && node.down(); });
    if (down.empty()) return;
    Add("error", Counted(down.size(), "voter") + " down", Listed(down) + ". " + text,
        SpareText(quorum));
  }

  // Nodes often share a certificate, and nearly always a CA.
  void FindCertificates(const char* level, const char* title, Texts texts) {
    std::map<std::string, std::vector<std::string>> holders;
    for (const NodeView& node : nodes_) {
      if (node.figures == nullptr) continue;
      for (const std::string& text : (node.figures->*texts)()) holders[text].push_back(node.name);
    }
    std::vector<std::string> sentences;
    for (const auto& [text, names] : holders) {
      // The sender has escaped its text already.
      const std::string shown =
          absl::StrReplaceAll(Printable(text), {{R"(\\)", R"(\)"}, {R"(\")", R"(")"}});
      sentences.push_back(fmt::format("At {}, {}.", Listed(names), shown));
    }
    if (sentences.empty()) return;
    std::ranges::sort(sentences);
    if (sentences.size() > kCertificatesListedMax) {
      sentences.resize(kCertificatesListedMax);
      sentences.push_back(fmt::format("And {} more.", holders.size() - kCertificatesListedMax));
    }
    Add(level, title, fmt::format("{}", fmt::join(sentences, " ")));
  }

  // The voter that has run longest has seen most, unless it is cut off from the leader.
  const Figures* Witness() const {
    const auto rank = [](const Figures* voter) {
      return std::tuple(voter->state().leader() == 0, voter->started_us());
    };
    const Figures* witness = nullptr;
    for (const NodeView& node : nodes_) {
      if (!node.voter() || node.contact != NodeReport::OK) continue;
      if (witness == nullptr || rank(node.figures) < rank(witness)) witness = node.figures;
    }
    return witness;
  }

  void FindLost() {
    const Figures* const witness = Witness();
    if (witness == nullptr) return;
    auto last = LastEvents(*witness);
    for (const NodeView& node : nodes_) {
      last.erase(node.name);
      if (node.figures == nullptr || node.figures->state().leader() == 0) continue;
      // Another voter may have got a stop notice that the witness missed.
      for (const auto& [name, event] : LastEvents(*node.figures)) {
        if (Is(*event, ClusterEvent::Kind::kStopped)) last.erase(name);
      }
    }
    const Time since = std::max<Time>(static_cast<Time>(witness->clock_us()), 0) - kLostFor;
    std::vector<std::string> names;
    std::vector<std::uint64_t> ids;
    for (const auto& [name, event] : last) {
      const bool left = Is(*event, ClusterEvent::Kind::kLeft) && event->at_us() > since;
      if (!left || event->role() == VOTER) continue;
      names.push_back(name);
      ids.push_back(event->id());
    }
    if (names.empty()) return;
    Add("warning", Counted(names.size(), "node") + " lost",
        Listed(names) + " left without a clean stop and did not return.");
    problems_.back().mutable_lost()->Add(ids.begin(), ids.end());
  }

  void FindStampsAhead() {
    const auto leader = std::ranges::find(nodes_, leader_, &NodeView::id);
    if (leader == nodes_.end() || leader->figures == nullptr) return;
    const std::uint64_t ahead = leader->figures->stamps_ahead_us();
    if (ahead <= kStampsAheadMax) return;
    Add("warning", "Stamps ahead of the clocks",
        fmt::format("Reads and exports as of recent times are refused. Correct the voters' clocks "
                    "if they are behind. Otherwise wait {} s, or save and restore a backup.",
                    ahead / kSecond));
  }

  void FindFull(const char* title, Number used, Number limit) {
    const auto percent = [&](const NodeView& node) {
      return node.figures == nullptr
                 ? 0
                 : PercentUsed((node.figures->*used)(), (node.figures->*limit)());
    };
    const auto node = std::ranges::max_element(nodes_, {}, percent);
    if (node == nodes_.end() || percent(*node) < kNearlyFullPercent) return;
    Add("warning", title,
        fmt::format("{} uses {:.0f}% of {}.", node->name, percent(*node),
                    FormatMiB((node->figures->*limit)())));
  }

  void FindArchives(ArchiveState state, const char* title, const char* effect) {
    std::vector<std::string> learners;
    for (const NodeView& node : nodes_) {
      if (node.figures == nullptr) continue;
      if (node.figures->archive_state() != static_cast<std::uint64_t>(state)) continue;
      const std::uint64_t age_s = node.figures->archive_age_us() / kSecond;
      learners.push_back(state == ArchiveState::kBehind
                             ? fmt::format("{} ({} s old)", node.name, age_s)
                             : node.name);
    }
    if (learners.empty()) return;
    std::ranges::sort(learners);
    Add("warning", title, fmt::format("{}. {}", Listed(learners), effect),
        "The learner's log has the cause.");
  }

  void FindKeptStores() {
    std::size_t count = 0;
    std::vector<std::string> holders;
    for (const NodeView& node : nodes_) {
      if (node.figures == nullptr || node.figures->kept_stores() == 0) continue;
      count += node.figures->kept_stores();
      std::vector<std::string> paths;
      for (const std::string& path : node.figures->kept_paths()) paths.push_back(Printable(path));
      if (node.figures->kept_stores() > paths.size()) paths.emplace_back("...");
      holders.push_back(fmt::format("{} ({})", node.name, Listed(paths)));
    }
    if (holders.empty()) return;
    Add("warning", Counted(count, "kept store"),
        Listed(holders) +
            ". Back up or delete this data of an earlier cluster or a corrupt store.");
  }

  void FindUnmeasured() {
    const auto names =
        Names([](const NodeView& node) { return node.contact == NodeReport::SKIPPED; });
    if (names.empty()) return;
    Add("quiet", "Totals are incomplete", "No figures from " + Listed(names) + ".");
  }

  const NodeViews nodes_;
  const NodeId leader_;
  std::vector<Problem> problems_;
};

}  // namespace

NodeHealth HealthOf(const NodeView& node) {
  if (node.down()) {
    return {node.contact == NodeReport::SILENT ? "not answering" : "unreachable",
            node.voter() ? "error" : "warning"};
  }
  if (node.contact == NodeReport::CONNECTING) return {"connecting", "quiet"};
  if (node.contact == NodeReport::SKIPPED) return {"not polled", "quiet"};
  if (node.figures != nullptr) {
    const State& state = node.figures->state();
    if (state.draining()) return {"stopping", "warning"};
    if (!state.ready()) return {"not ready", "warning"};
    if (StalenessOf(state) > kStaleAfter) return {"stale", "warning"};
    if (!node.figures->invalid_certificates().empty()) return {"bad certificate", "error"};
  }
  return {"ready", "ok"};
}

Quorum QuorumOf(NodeViews nodes) {
  Quorum quorum;
  std::uint64_t members = 0;
  bool known = true;
  for (const NodeView& node : nodes) {
    if (!node.voter()) continue;
    ++members;
    if (node.figures != nullptr && node.figures->nonvoter() == 0) quorum.set_up(quorum.up() + 1);
    known = known && (node.figures != nullptr || node.down());
  }
  if (const Figures* const newest = NewestOf(nodes))
    members -= std::min(members, newest->nonvoters());
  quorum.set_voters(static_cast<int>(members));
  quorum.set_needed(quorum.voters() / 2 + 1);
  if (known && members > 0) quorum.set_spare(quorum.up() - quorum.needed());
  return quorum;
}

std::vector<Problem> FindProblems(NodeViews nodes, std::size_t omitted) {
  return ProblemFinder(nodes).Find(omitted);
}

std::vector<Problem> DescribeOverlaps(NodeViews nodes, const NamespaceOverlaps& overlaps,
                                      bool with_names) {
  std::string text;
  for (const auto& [outer, inner] : overlaps.listed) {
    const std::string sentence = fmt::format(
        "{} at {} contains {} at {}. ",
        with_names ? '"' + Printable(outer.name) + '"' : "A namespace", NodesWith(outer, nodes),
        with_names ? '"' + Printable(inner.name) + '"' : "one", NodesWith(inner, nodes));
    if (!text.ends_with(sentence)) text += sentence;
  }
  if (overlaps.count > overlaps.listed.size()) {
    text += fmt::format("And {} more. ", overlaps.count - overlaps.listed.size());
  }
  text +=
      "Clients of the outer namespace can read and delete the inner one's keys. End it with a "
      "separator, such as /, and move its keys there.";
  if (!with_names) text += " \"coppicectl cluster\" shows root the names.";
  std::vector<Problem> problems;
  if (overlaps.count > 0) problems.push_back(MakeProblem("error", "Namespaces overlap", text));
  if (overlaps.uncompared > 0) {
    problems.push_back(
        MakeProblem("quiet", "Too many namespaces",
                    fmt::format("Those of at least {} were not checked for overlaps.",
                                Counted(overlaps.uncompared, "node"))));
  }
  return problems;
}

}  // namespace coppice::ui
