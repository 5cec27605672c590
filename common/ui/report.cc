#include "common/ui/report.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <cmath>
#include <iterator>
#include <nlohmann/json.hpp>
#include <string_view>
#include <tuple>
#include <utility>

#include "common/base/printable.h"
#include "common/ui/capacity.h"
#include "common/ui/problems.h"

namespace coppice::ui {
namespace {

// By Contact.
constexpr std::array kContactNames = {"ok", "connecting", "skipped", "silent", "unreachable"};

// Names are arbitrary bytes, which need not be UTF-8.
std::string JsonString(const std::string& text) {
  return nlohmann::json(text).dump(-1, ' ', true, nlohmann::json::error_handler_t::replace);
}

// IDs are strings, because JavaScript's numbers have 53 bits.
std::string JsonId(NodeId id) {
  return id == NodeId() ? "null" : fmt::format("\"{:x}\"", id.value());
}

int RankOf(NodeRole role) {
  if (role == NodeRole::kVoter) return 0;
  return role == NodeRole::kProxy ? 1 : 2;
}

void AppendState(const replica::NodeState& state, std::string& out) {
  out +=
      fmt::format(R"(,"state":{{"ready":{},"draining":{},"leader":{},"term":{},"applied":{},)"
                  R"("revision":{},"staleness_us":{},"busy":{},"alarms":{}}})",
                  state.ready, state.draining, JsonId(state.leader), state.term.value(),
                  state.applied.value(), state.revision, state.staleness, state.busy, state.alarms);
}

void AppendEvents(const std::vector<ClusterEvent>& events, std::string& out) {
  out += R"("events":[)";
  for (const ClusterEvent& event : events) {
    if (out.back() != '[') out += ',';
    out += fmt::format(R"({{"kind":{},"at_us":{},"number":{},"id":{},"name":{},"role":"{}"}})",
                       static_cast<int>(event.kind), event.at, event.number, JsonId(event.node),
                       JsonString(event.name), NameOf(event.role));
  }
  out += "],";
}

void AppendFigures(const Figures& figures, std::string& out) {
  out += R"(,"figures":{)";
  for (const FigureField& field : kFigureFields) {
    out += fmt::format(R"("{}":{},)", field.name, figures.*field.member);
  }
  AppendEvents(figures.events, out);
  if (const auto& load = figures.load) {
    out += fmt::format(
        R"("load":{{"mean":{},"busiest":{},"core":{},"apply":{},"sync":{},"entries":{},)"
        R"("syncs":{},"reads":{},"queued_reads":{},"engine":{},"send":{},"cpu":{},)"
        R"("cpu_wait":{},"serving":{},"write_stage":"{}"}},)",
        load->mean, load->busiest, load->core, load->apply, load->sync, load->entries, load->syncs,
        load->reads, load->queued_reads, load->engine, load->send, load->cpu, load->cpu_wait,
        load->serving, BusiestWriteStage(*load).name);
  }
  out += R"("loops":[)";
  for (const LoopFigures& loop : figures.loops) {
    out += fmt::format(R"({}{{"awake_us":{},"runnable_us":{}}})", out.back() == '[' ? "" : ",",
                       loop.awake_us, loop.runnable_us);
  }
  out += R"(],"latency":{)";
  for (std::size_t kind = 0; kind < kRequestKinds.size(); ++kind) {
    const Figures::Buckets& buckets = figures.latency[kind];
    auto end = buckets.end();
    while (end != buckets.begin() && *std::prev(end) == 0) --end;
    out += fmt::format(R"({}"{}":[{}])", kind == 0 ? "" : ",", kRequestKinds[kind],
                       fmt::join(buckets.begin(), end, ","));
  }
  out += "}}";
}

void AppendProblems(NodeViews nodes, std::size_t omitted, const std::vector<Problem>& more,
                    std::string& out) {
  const Quorum quorum = QuorumOf(nodes);
  out += fmt::format(R"(,"leader":{},"quorum":{{"voters":{},"up":{},"needed":{},"spare":{}}})",
                     JsonId(FindLeader(nodes)), quorum.voters, quorum.up, quorum.needed,
                     quorum.spare ? std::to_string(*quorum.spare) : "null");
  out += R"(,"problems":[)";
  std::vector<Problem> problems = FindProblems(nodes, omitted);
  problems.insert(problems.end(), more.begin(), more.end());
  for (const Problem& problem : problems) {
    std::vector<std::string> lost;
    for (const NodeId id : problem.lost) lost.push_back(JsonId(id));
    if (out.back() != '[') out += ',';
    out += fmt::format(R"({{"level":"{}","title":{},"text":{},"detail":{},"lost":[{}]}})",
                       problem.level, JsonString(problem.title), JsonString(problem.text),
                       JsonString(problem.detail), fmt::join(lost, ","));
  }
  out += ']';
}

void AppendCapacity(const Capacity& capacity, std::string& out) {
  auto labels = kResourceNames;
  labels[kMemory] = "memory needed";
  if (capacity.reads_at_voters) labels[kLearners] = "reads at voters";
  out += R"(,"utilization":[)";
  for (std::size_t i = 0; i < labels.size(); ++i) {
    const std::optional<double> percent = capacity.utilization[i];
    out += fmt::format(R"({}{{"resource":"{}","label":"{}","ratio":{}}})", i == 0 ? "" : ",",
                       kResourceNames[i], labels[i],
                       percent ? fmt::format("{:.2f}", std::nearbyint(*percent) / 100) : "null");
  }
  out += R"(],"verdict":)";
  const std::optional<Verdict>& verdict = capacity.verdict;
  out += verdict ? fmt::format(R"({{"resource":"{}","text":{}}})",
                               kResourceNames[verdict->resource], JsonString(verdict->text))
                 : "null";
}

}  // namespace

void Roster::AddIfMissing(replica::Registration node) {
  const auto same = [&node](const replica::Registration& other) { return other.id == node.id; };
  if (std::none_of(nodes.begin(), nodes.end(), same)) nodes.push_back(std::move(node));
}

void Report::SetRoster(Time now, Roster roster) {
  roster_ = std::move(roster);
  std::vector<replica::Registration>& nodes = roster_.nodes;
  std::sort(nodes.begin(), nodes.end(), [](const auto& a, const auto& b) {
    return std::forward_as_tuple(RankOf(a.role), a.name, a.id) <
           std::forward_as_tuple(RankOf(b.role), b.name, b.id);
  });
  omitted_ = nodes.size() - std::min(nodes.size(), kNodesMax);
  nodes.resize(nodes.size() - omitted_);
  std::map<NodeId, News> kept;
  for (const replica::Registration& node : nodes) {
    if (auto known = news_.extract(node.id)) {
      kept.insert(std::move(known));
    } else {
      kept[node.id].heard_at = now;
    }
  }
  news_ = std::move(kept);
}

void Report::Resume(Time now) {
  for (const auto& [id, news] : news_) {
    if (news.error.empty() && now - news.heard_at > kSecond) OnConnecting(now, id);
  }
}

Report::News* Report::Find(NodeId id) {
  const auto found = news_.find(id);
  return found == news_.end() ? nullptr : &found->second;
}

Index Report::NewestApplied(Time now) const {
  Index newest = applied_;
  for (const replica::Registration& node : roster_.nodes) {
    if (node.role != NodeRole::kVoter) break;
    const News& news = news_.at(node.id);
    if (!news.figures || now - news.heard_at >= kFreshFor) continue;
    newest = std::max(newest, news.figures->state->applied);
  }
  return newest;
}

// The node took its sample when the question had crossed the network, or later.
Index Report::NewestWhenSampled(Time now, const Question& asked) const {
  const auto since = static_cast<double>(std::max(NewestApplied(now), asked.newest) - asked.newest);
  const auto waited = static_cast<double>(std::max({now - asked.at, asked.round_trip, Micros{1}}));
  return asked.newest +
         static_cast<std::uint64_t>(since * static_cast<double>(asked.round_trip) / 2 / waited);
}

// A node behind a slow link does not know what it lacks, so it is also compared with the voters.
// Only what they had before its sample counts: otherwise every node would lag while there are
// writes.
std::uint64_t Report::LagOf(Time now, NodeId id, const News& news) const {
  const Index applied = news.figures->state->applied;
  const std::uint64_t seen =
      id == roster_.self ? NewestApplied(now) - applied_ : std::max(news.newest, applied) - applied;
  return std::max(seen, news.figures->unapplied_entries);
}

void Report::OnAsked(Time now, NodeId id, Micros round_trip) {
  News* const news = Find(id);
  if (news != nullptr && !news->asked) news->asked = {now, round_trip, NewestApplied(now)};
}

void Report::OnFigures(Time now, Figures figures) {
  News* const news = Find(figures.id);
  if (news == nullptr || !figures.state) return;
  // Two voters relay each proxy's figures, and repeat them until the proxy answers again.
  if (news->figures && news->figures->started_us == figures.started_us &&
      news->figures->clock_us >= figures.clock_us) {
    return;
  }
  const Index newest = news->asked ? NewestWhenSampled(now, *news->asked) : news->newest;
  *news = {};
  news->newest = newest;
  news->heard_at = now;
  news->figures = std::move(figures);
}

void Report::OnConnecting(Time now, NodeId id) {
  News* const news = Find(id);
  if (news == nullptr) return;
  *news = {};
  news->heard_at = now;
}

void Report::OnUnreachable(NodeId id, std::string reason) {
  News* const news = Find(id);
  if (news == nullptr) return;
  *news = {};
  news->error = reason.empty() ? "the connection was closed" : std::move(reason);
}

void Report::OnSkipped(NodeId id) {
  if (News* const news = Find(id)) news->skipped = true;
}

bool Report::Responsive(Time now, NodeId id) const {
  const auto found = news_.find(id);
  return found != news_.end() && found->second.error.empty() &&
         now - found->second.heard_at < kFreshFor;
}

bool Report::Connecting(Time now, NodeId id) const {
  return Responsive(now, id) && !news_.at(id).figures;
}

Contact Report::ContactOf(Time now, const News& news) {
  if (!news.error.empty()) return Contact::kUnreachable;
  if (now - news.heard_at >= kFreshFor) return news.skipped ? Contact::kSkipped : Contact::kSilent;
  if (!news.figures) return news.skipped ? Contact::kSkipped : Contact::kConnecting;
  return Contact::kOk;
}

std::vector<NodeView> Report::Views(Time now) const {
  std::vector<NodeView> views;
  for (const replica::Registration& node : roster_.nodes) {
    const News& news = news_.at(node.id);
    const bool fresh = news.figures && now - news.heard_at < kFreshFor;
    views.push_back(
        {node.id, node.name.empty() ? fmt::format("{:x}", node.id.value()) : Printable(node.name),
         node.role, ContactOf(now, news), fresh ? &*news.figures : nullptr});
  }
  return views;
}

void Report::AppendNode(Time now, const NodeView& view, const replica::Registration& node,
                        std::string& out) const {
  const News& news = news_.at(node.id);
  const bool fresh = view.figures != nullptr;
  const NodeId parent = fresh ? news.figures->parent : node.parent;
  out += fmt::format(
      R"({{"id":{},"name":{},"role":"{}","zone":{},"url":{},"parent":{},"contact":"{}")",
      JsonId(node.id), JsonString(node.name), NameOf(node.role), JsonString(node.zone),
      JsonString(node.client_urls.empty() ? std::string() : node.client_urls.front()),
      JsonId(parent), kContactNames[static_cast<std::size_t>(view.contact)]);
  const NodeHealth health = HealthOf(view);
  out += fmt::format(R"(,"status":"{}","level":"{}")", health.status, health.level);
  if (fresh && !view.figures->unready.empty())
    out += R"(,"unready":)" + JsonString(view.figures->unready);
  if (!news.error.empty()) out += R"(,"error":)" + JsonString(news.error);
  if (view.down() && view.role == NodeRole::kLearner && !node.peer_urls.empty()) {
    out += R"(,"peer_urls":)" + JsonString(fmt::format("{}", fmt::join(node.peer_urls, ",")));
  }
  if (news.figures) out += R"(,"version":)" + JsonString(news.figures->version);
  if (fresh && node.role != NodeRole::kProxy) {
    out += fmt::format(R"(,"lag":{})", LagOf(now, node.id, news));
  }
  if (fresh) AppendState(*news.figures->state, out);
  if (fresh) AppendFigures(*news.figures, out);
  out += '}';
}

ClusterUsage Report::SumUsage(Time now) const {
  ClusterUsage sum;
  for (const replica::Registration& node : roster_.nodes) {
    const News& news = news_.at(node.id);
    if (news.figures && news.figures->usage && now - news.heard_at < kFreshFor) {
      sum.usage.Add(*news.figures->usage);
      ++sum.nodes;
    } else {
      sum.missing.push_back(node.name);
    }
  }
  return sum;
}

std::string Report::Json(Time now, std::uint64_t round, const std::vector<Problem>& more) const {
  std::string out = fmt::format(R"({{"cluster":"{:x}","self":{},"round":{},"omitted":{},"nodes":[)",
                                roster_.cluster_id, JsonId(roster_.self), round, omitted_);
  const std::vector<NodeView> views = Views(now);
  for (std::size_t i = 0; i < views.size(); ++i) {
    if (i > 0) out += ',';
    AppendNode(now, views[i], roster_.nodes[i], out);
  }
  out += ']';
  AppendProblems(views, omitted_, more, out);
  AppendCapacity(FindCapacity(views), out);
  return out + "}\n";
}

}  // namespace coppice::ui
