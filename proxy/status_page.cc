#include "proxy/status_page.h"

#include <algorithm>
#include <cstddef>
#include <utility>

#include "common/process/listen_check.h"
#include "common/process/listeners.h"
#include "common/process/page_logins.h"
#include "proxy/proxy.h"

namespace coppice::proxy {
namespace {

// Until the proxy sees its own registration, its backends may be too far behind to know that
// authentication is on.
Status CheckRules(const Pool& pool, NodeId self) {
  if (pool.registry().Find(self) != nullptr) return OkStatus();
  return MakeStatus(StatusCode::kUnavailable,
                    "this proxy has not joined the cluster yet; check its --upstream, and that "
                    "the voters have a leader");
}

Index AppliedByVoters(const BackendTable& table) {
  Index newest;
  for (const Backend* backend : table.order()) {
    if (backend->heard && backend->voter()) newest = std::max(newest, backend->state.applied);
  }
  return newest;
}

}  // namespace

StatusPage::StatusPage(Proxy& proxy, NodeId self, const process::CommonFlags& flags)
    : proxy_(proxy),
      self_(self),
      quota_time_(proxy.loop(0).loop(), proxy.runtime().host(), quota_, /*refreshes=*/true),
      sampler_(self, proxy.runtime().host().clock().UnixMicros(), proxy.metrics(),
               process::NamespacesOf(flags)) {
  for (int i = 0; i < proxy.runtime().io_count(); ++i) {
    sampler_.AddLoop(
        proxy.loop(i).loop(), [this, i](ui::Sampler::Draft& draft) { ReadLoop(i, draft); },
        [this, i](const ui::LoopFigures& times, ui::LoadCounters& counters) {
          CountLoop(i, times, counters);
        });
  }
  proxy.loop(0).pool().SetOnFiguresRequest(
      [this](std::uint64_t connection, std::string_view request) {
        SendFigures(connection, request);
      });
}

void StatusPage::Start(metrics::Registry& registry) {
  sampler_.Start(proxy_.loop(0).Http(/*client_port=*/false));
  registry.AddGauge(
      "coppice_busy_ratio",
      "Recent mean utilization of the I/O loops, or that of the CPUs or the CPU quota", {},
      [this] { return static_cast<double>(sampler_.Load(1).mean()) / 100; });
}

void StatusPage::CountLoop(int index, const ui::LoopFigures& times, ui::LoadCounters& counters) {
  counters.io.push_back(times);
  counters.reads += ui::CountReads(proxy_.loop(index).edge_metrics().latency());
  if (index != 0) return;
  counters.queued_reads = proxy_.metrics().Total("coppice_proxy_held_total");
  counters.cores = quota_time_.Quota();
}

std::unique_ptr<rpc::Server> StatusPage::MakeServer(std::function<replica::Registration()> own,
                                                    const process::CommonFlags& flags) {
  ProxyLoop& first = proxy_.loop(0);
  gatherer_.emplace(
      first.loop(), first.transport(), sampler_,
      [this, &first, own = std::move(own)] {
        first.pool().NeedAllProxies();  // at the latest for the next round
        return MakeRoster(own());
      },
      [&first] { return AppliedByVoters(first.pool().table()); });
  page_ = std::make_unique<ui::PageServer>(
      first.loop(),
      ui::PageServer::Source{first.loop(), first.node(), *gatherer_,
                             [this, &first] { return CheckRules(first.pool(), self_); },
                             flags.listen.ui_allow_anonymous, flags.listen.ui_show_names,
                             process::CheckPageLogins(flags)});
  const auto auth_enabled = [&first] {
    return auth::IsEnabled(first.node().authenticator()->rules());
  };
  return page_->MakeServer(process::MetricsServerOptions(flags, proxy_.runtime(), auth_enabled),
                           first.Http(/*client_port=*/false));
}

void StatusPage::AnnounceStop(std::function<void()> done) {
  ProxyLoop& first = proxy_.loop(0);
  stop_notice_.emplace(first.loop(), first.transport(), MakeRoster({}), std::move(done));
}

void StatusPage::ReadLoop(int index, ui::Sampler::Draft& draft) const {
  ProxyLoop& loop = proxy_.loop(index);
  ui::Figures& own = *draft.sample.mutable_own();
  if (index == 0) {
    ui::State& state = *own.mutable_state();
    state.set_id(self_.value());
    state.set_role(ui::PROXY);
    state.set_ready(loop.ready());
    state.set_draining(loop.draining());
    state.set_alarms(loop.pool().alarms());
    ui::AddCertificates(proxy_.certificates(), own);
  }
  ui::AddLatency(loop.edge_metrics().latency().histograms(), own);
  draft.usage.Add(loop.meter().Report());
  own.set_watchers(own.watchers() + loop.watches().watchers());
  own.set_subscriptions(own.subscriptions() + loop.watches().subscriptions() -
                        loop.watches().feeds().fed());
}

void StatusPage::SendFigures(std::uint64_t connection, std::string_view request) {
  ProxyLoop& first = proxy_.loop(0);
  sampler_.Take(first.loop(), ui::DecodeFiguresRequest(request),
                [&first, connection](const ui::Sample& sample) {
                  if (io::Connection* const voter = first.pool().FindConnection(connection)) {
                    ui::SendSample(*voter, sample);
                  }
                });
}

ui::Roster StatusPage::MakeRoster(replica::Registration own) const {
  const Pool& pool = proxy_.loop(0).pool();
  ui::Roster roster{pool.cluster_id(), self_, {}};
  for (const auto& [id, node] : pool.registry().nodes()) roster.nodes.push_back(node.registration);
  roster.AddIfMissing(std::move(own));
  return roster;
}

}  // namespace coppice::proxy
