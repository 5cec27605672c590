#include "common/node/status_page.h"

#include <fmt/format.h>

#include <algorithm>
#include <bit>
#include <cstddef>
#include <cstdint>
#include <utility>

#include "common/node/read_lease/board.h"
#include "common/node/services/response.h"
#include "common/node/store_tier.h"
#include "common/process/listen_check.h"
#include "common/process/listeners.h"
#include "common/process/page_logins.h"

namespace coppice::node {
namespace {

void AddReadLeaseFigures(const ReadLeaseBoard& board, Time now, ui::Figures& own) {
  const replica::LeasedPrefixes& list = *board.list();
  own.set_read_lease_list_version(list.version);
  own.set_read_lease_prefixes(list.ranges.size());
  own.set_read_lease_duration_us(static_cast<std::uint64_t>(list.duration));
  own.set_read_leases_held(static_cast<std::uint64_t>(std::popcount(board.Usable(now))));
  for (std::size_t slot = 0; slot < list.ranges.size(); ++slot) {
    const replica::PrefixUse use = board.ReadsOf(slot);
    own.set_read_lease_local_reads(own.read_lease_local_reads() + use.local_reads);
    own.set_read_lease_fallback_reads(own.read_lease_fallback_reads() + use.fallback_reads);
  }
}

void AddNonvoters(const replica::Membership& membership, NodeId self, ui::Figures& own) {
  for (const replica::Member& member : membership.members) {
    if (!member.learner && !member.joining) continue;
    own.set_nonvoters(own.nonvoters() + 1);
    if (member.id == self) own.set_nonvoter(1);
  }
}

}  // namespace

StatusPage::StatusPage(StoreTier& tier, const process::CommonFlags& flags, NodeId self)
    : tier_(tier),
      flags_(flags),
      self_(self),
      sampler_(self, tier.runtime().host().clock().UnixMicros(), tier.metrics(),
               process::NamespacesOf(flags)),
      gatherer_(
          tier.io(0).loop(), tier.io(0).transport(), sampler_, [this] { return MakeRoster(); },
          [&tier] { return tier.io(0).node().state().view().applied; }) {
  if (!tier.runtime().one_loop()) {
    sampler_.AddLoop(
        tier.runtime().core(), nullptr,
        [](const ui::LoopFigures& times, ui::LoadCounters& counters) { counters.core = times; });
  }
  for (int i = 0; i < tier.io_count(); ++i) {
    responders_.emplace_back(tier.io(i).loop(), tier.io(i).requests(), sampler_,
                             [this](NodeId node) { OnStopping(node); });
    tier.io(i).node().top().SetPoll([this, i] { PollForTop(i); });
    sampler_.AddLoop(
        tier.io(i).loop(), [this, i](ui::Sampler::Draft& draft) { ReadLoop(i, draft); },
        [this, i](const ui::LoopFigures&, ui::LoadCounters& counters) { CountLoop(i, counters); });
  }
}

void StatusPage::Start(rpc::HttpHandler http, NodeRole role) {
  sampler_.Start(std::move(http));
  AddLoadGauges(role);
  if (role != NodeRole::kVoter) return;
  // One poller keeps the cost linear. While there is no leader, each voter stands in for it.
  capacity_.emplace(tier_.io(0).loop(), gatherer_, tier_.metrics(), [this] {
    const Facts& facts = *tier_.io(0).node().state().facts();
    return !facts.condition.stopping && (facts.is_leader || facts.leader == NodeId());
  });
}

void StatusPage::AddLoadGauges(NodeRole role) {
  metrics::Registry& metrics = tier_.metrics();
  metrics.AddGauge(
      "coppice_busy_ratio",
      "Recent utilization of the busiest I/O loop, read worker or the usable CPUs", {}, [this] {
        std::uint64_t percent = sampler_.Load(1).cpu();
        for (int i = 0; i < tier_.io_count(); ++i) {
          percent = std::max<std::uint64_t>(percent, tier_.io(i).figures().busy.load());
        }
        return static_cast<double>(percent) / 100;
      });
  for (const ui::WriteStage& stage : ui::kWriteStages) {
    metrics.AddGauge("coppice_write_stage_busy_ratio", "Utilization of the write stage over 5 s",
                     fmt::format(R"(stage="{}")", stage.name), [this, stage] {
                       return static_cast<double>((sampler_.Load().*stage.busy)()) / 100;
                     });
  }
  if (role != NodeRole::kLearner) return;
  metrics.AddGauge("coppice_read_busy_ratio",
                   "Use of the capacity for reads and watches over 5 s, without the write stages",
                   {}, [this] { return static_cast<double>(sampler_.Load().serving()) / 100; });
}

void StatusPage::CountLoop(int index, ui::LoadCounters& counters) {
  IoServices& io = tier_.io(index);
  // Unlike the loop's own times, this includes its read workers.
  counters.io.push_back({.awake_us = io.figures().busy_us.value()});
  counters.reads += io.requests().reads_received() + ui::CountReads(io.edge_metrics().latency());
  if (index != 0) return;
  io.event_log().Tick(io.loop().now());
  counters.cores = io.CpuQuota();
  for (std::size_t i = 0; i < worker_us_.size(); ++i) {
    const Micros time = tier_.runtime().host().TakeWorkerTime(ui::kWriteStages[i].name);
    worker_us_[i] += static_cast<std::uint64_t>(time);
  }
  counters.worker_us = worker_us_;
  counters.apply_us = tier_.core().applier().busy_us();
  counters.entries = io.node().state().view().applied.value();
  if (syncs_ == nullptr) return;
  counters.sync_us = syncs_->sum_us();
  counters.syncs = ui::CountOf(*syncs_);
}

std::unique_ptr<rpc::Server> StatusPage::MakeServer(rpc::HttpHandler http) {
  IoServices& io = tier_.io(0);
  page_ = std::make_unique<ui::PageServer>(
      tier_.runtime().core(),
      ui::PageServer::Source{io.loop(), io.node(), gatherer_, [this] { return CheckRules(); },
                             flags_.listen.ui_allow_anonymous, flags_.listen.ui_show_names,
                             process::CheckPageLogins(flags_)});
  const auto auth_enabled = [this] { return auth::IsEnabled(tier_.core().rules()); };
  return page_->MakeServer(process::MetricsServerOptions(flags_, tier_.runtime(), auth_enabled),
                           std::move(http));
}

void StatusPage::AnnounceStop(const std::vector<api::Url>& upstreams, std::function<void()> done) {
  IoServices& io = tier_.io(0);
  if (!io.node().state().facts()->learner) return done();
  ui::Roster roster = MakeRoster();
  if (roster.nodes.size() == 1) {
    for (const api::Url& url : upstreams) {
      roster.nodes.emplace_back().role = NodeRole::kVoter;
      roster.nodes.back().peer_urls = {url.ToString()};
    }
  }
  stop_notice_.emplace(io.loop(), io.transport(), roster, std::move(done));
}

void StatusPage::ReadProcess(ui::Figures& own) {
  IoServices& io = tier_.io(0);
  const Facts& facts = *io.node().state().facts();
  const std::uint64_t commit = tier_.core().commit().leader.value();  // before the view is read
  COPPICE_CHECK(own.mutable_state()->ParseFromString(io.StateBytes()));
  own.set_unapplied_entries(commit - std::min(commit, own.state().applied()));
  own.set_parent(facts.parent.value());
  ui::AddCertificates(tier_.certificates(), own);
  if (kept_) ui::SetKeptStores(kept_(), own);
  if (archive_) {
    const ui::ArchiveFigures archive = archive_();
    own.set_archive_state(static_cast<std::uint64_t>(archive.state));
    own.set_archive_age_us(static_cast<std::uint64_t>(archive.age));
  }
  for (const auto& [member, type] : facts.alarms) {
    if (member == self_) own.set_own_alarms(own.own_alarms() | api::BitOf(type));
  }
  for (const ui::ClusterEvent& event : io.event_log().events()) ui::AddEvent(event, own);
  if (facts.membership != nullptr) AddNonvoters(*facts.membership, self_, own);
  if (facts.read_leases != nullptr) AddReadLeaseFigures(*facts.read_leases, io.loop().now(), own);
}

void StatusPage::ReadLoop(int index, ui::Sampler::Draft& draft) {
  IoServices& io = tier_.io(index);
  ui::Figures& own = *draft.sample.mutable_own();
  if (index == 0) ReadProcess(own);
  own.mutable_state()->set_busy(std::max(own.state().busy(), io.figures().busy.load()));
  ui::AddLatency(io.edge_metrics().latency().histograms(), own);
  draft.usage.Add(io.meter().Report());
  own.set_forwarded_reads(own.forwarded_reads() + io.requests().reads_received());
  const std::size_t clients = io.watches().client_watchers();
  own.set_watchers(own.watchers() + clients);
  own.set_subscriptions(own.subscriptions() + std::max(io.watches().hub().watchers(), clients) -
                        clients);
  if (!draft.request.with_proxies()) return;
  responders_[static_cast<std::size_t>(index)].AddProxies(draft.request, draft.sample);
}

void StatusPage::PollForTop(int index) {
  IoServices& asker = tier_.io(index);
  tier_.io(0).loop().Post([this, alive = alive_, &asker] {
    if (!*alive) return;
    gatherer_.Get([alive, &asker](const ui::Gatherer::RoundPtr& round) {
      asker.loop().Post([alive, &asker, round] {
        if (*alive) asker.node().top().Answer(*round);
      });
    });
  });
}

void StatusPage::OnStopping(NodeId node) {
  IoServices& io = tier_.io(0);
  io.loop().Post([alive = alive_, &io, node] {
    if (*alive) io.event_log().OnStopping(io.loop().now(), node);
  });
}

void StatusPage::OnVoterConnection(NodeId voter, bool connected) {
  IoServices& io = tier_.io(0);
  io.loop().Post([alive = alive_, &io, voter, connected] {
    if (*alive) io.event_log().OnVoterConnection(io.loop().now(), voter, connected);
  });
}

ui::Roster StatusPage::MakeRoster() const {
  const Facts& facts = *tier_.io(0).node().state().facts();
  ui::Roster roster{facts.cluster_id, self_, facts.members == nullptr ? Members() : *facts.members};
  replica::Registration own;
  own.id = self_;
  own.name = flags_.name;
  own.role = facts.learner ? NodeRole::kLearner : NodeRole::kVoter;
  roster.AddIfMissing(std::move(own));
  return roster;
}

Status StatusPage::CheckRules() const {
  StateAccess& state = tier_.io(0).node().state();
  // Until it has caught up, a new node may not know that authentication is on.
  if (!state.facts()->condition.has_data()) return NoStateYet();
  if (!RulesAreStale(state.view(), flags_.auth, tier_.io(0).loop().now())) return OkStatus();
  return MakeStatus(StatusCode::kUnavailable,
                    "this node's users and roles are older than --auth-max-staleness allows");
}

}  // namespace coppice::node
