#include "common/ui/report.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <cmath>
#include <tuple>
#include <utility>

#include "common/base/printable.h"
#include "common/ui/capacity.h"
#include "common/ui/problems.h"

namespace coppice::ui {
namespace {

int RankOf(NodeRole role) {
  if (role == NodeRole::kVoter) return 0;
  return role == NodeRole::kProxy ? 1 : 2;
}

void SetCapacity(const Capacity& capacity, ClusterReport& out) {
  auto labels = kResourceNames;
  labels[kMemory] = "memory needed";
  if (capacity.reads_at_voters) labels[kLearners] = "reads at voters";
  for (std::size_t i = 0; i < labels.size(); ++i) {
    ClusterReport::Use& use = *out.add_utilization();
    use.set_resource(std::string(kResourceNames[i]));
    use.set_label(std::string(labels[i]));
    if (const auto percent = capacity.utilization[i]) use.set_ratio(std::nearbyint(*percent) / 100);
  }
  if (!capacity.verdict) return;
  out.mutable_verdict()->set_resource(std::string(kResourceNames[capacity.verdict->resource]));
  out.mutable_verdict()->set_text(capacity.verdict->text);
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

void Report::Forget(Time now) {
  for (const auto& [id, news] : news_) OnConnecting(now, id);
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
    newest = std::max(newest, Index(news.figures->state().applied()));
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
std::uint64_t Report::LagOf(Time now, NodeId id, const Figures& figures, Index newest) const {
  const Index applied(figures.state().applied());
  const std::uint64_t seen =
      id == roster_.self ? NewestApplied(now) - applied_ : std::max(newest, applied) - applied;
  return std::max(seen, figures.unapplied_entries());
}

void Report::OnAsked(Time now, NodeId id, Micros round_trip) {
  News* const news = Find(id);
  if (news != nullptr && !news->asked) news->asked = {now, round_trip, NewestApplied(now)};
}

void Report::OnFigures(Time now, Figures figures) {
  News* const news = Find(NodeId(figures.id()));
  if (news == nullptr || !figures.has_state()) return;
  // Two voters relay each proxy's figures, and repeat them until the proxy answers again.
  if (news->figures && news->figures->started_us() == figures.started_us() &&
      news->figures->clock_us() >= figures.clock_us()) {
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
  if (!news.error.empty()) return NodeReport::UNREACHABLE;
  if (now - news.heard_at >= kFreshFor)
    return news.skipped ? NodeReport::SKIPPED : NodeReport::SILENT;
  if (!news.figures) return news.skipped ? NodeReport::SKIPPED : NodeReport::CONNECTING;
  return NodeReport::OK;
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

NodeReport Report::Describe(Time now, const NodeView& view,
                            const replica::Registration& node) const {
  const News& news = news_.at(node.id);
  const NodeHealth health = HealthOf(view);
  NodeReport out;
  out.set_id(node.id.value());
  out.set_name(node.name);
  out.set_role(static_cast<Role>(node.role));
  out.set_zone(node.zone);
  if (!node.client_urls.empty()) out.set_url(node.client_urls.front());
  out.set_parent(view.figures != nullptr ? view.figures->parent() : node.parent.value());
  out.set_contact(view.contact);
  out.set_status(std::string(health.status));
  out.set_level(std::string(health.level));
  if (!news.error.empty()) out.set_error(news.error);
  if (view.down() && view.role == NodeRole::kLearner && !node.peer_urls.empty()) {
    out.set_peer_urls(fmt::format("{}", fmt::join(node.peer_urls, ",")));
  }
  if (news.figures) out.set_version(news.figures->version());
  if (view.figures == nullptr) return out;
  const Figures& figures = *view.figures;
  if (!figures.unready().empty()) out.set_unready(figures.unready());
  if (node.role != NodeRole::kProxy) out.set_lag(LagOf(now, node.id, figures, news.newest));
  *out.mutable_state() = figures.state();
  out.mutable_state()->set_staleness_us(StalenessOf(figures.state()));
  *out.mutable_figures() = ForReport(figures);
  return out;
}

ClusterUsage Report::SumUsage(Time now) const {
  ClusterUsage sum;
  for (const replica::Registration& node : roster_.nodes) {
    const News& news = news_.at(node.id);
    load::Usage usage;
    if (news.figures && now - news.heard_at < kFreshFor &&
        load::DecodeUsage(news.figures->usage(), usage)) {
      sum.usage.Add(usage);
      ++sum.nodes;
    } else {
      sum.missing.push_back(node.name);
    }
  }
  return sum;
}

ClusterReport Report::Build(Time now) const {
  const std::vector<NodeView> views = Views(now);
  ClusterReport out;
  out.set_cluster(fmt::format("{:x}", roster_.cluster_id));
  out.set_self(roster_.self.value());
  out.set_omitted(omitted_);
  for (std::size_t i = 0; i < views.size(); ++i) {
    *out.add_nodes() = Describe(now, views[i], roster_.nodes[i]);
  }
  out.set_leader(FindLeader(views).value());
  *out.mutable_quorum() = QuorumOf(views);
  for (Problem& problem : FindProblems(views, omitted_)) *out.add_problems() = std::move(problem);
  SetCapacity(FindCapacity(views), out);
  return out;
}

}  // namespace coppice::ui
