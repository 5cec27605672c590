#include "test/sim/metric_coverage.h"

#include <cstdint>
#include <utility>

#include "test/sim/machine.h"

namespace coppice::sim {
namespace {

// Coverage lines, and the metrics of a proxy that count them.
constexpr std::pair<const char*, const char*> kProxyCounters[] = {
    {"reads-coalesced-by-a-proxy", "coppice_proxy_coalesced_total"},
    {"reads-spilled", "coppice_proxy_spilled_total"},
    {"reads-came-back", "coppice_proxy_came_back_total"},
    {"reads-held-by-a-proxy", "coppice_proxy_held_total"},
    {"reads-hedged", "coppice_proxy_hedged_total"},
    {"hedges-won", "coppice_proxy_hedges_won_total"},
    {"backends-ejected", "coppice_proxy_ejections_total"},
    {"backends-readmitted", "coppice_proxy_readmissions_total"},
    {"requests-retried-by-a-proxy", "coppice_proxy_retried_total"},
    {"learners-dialed-for-watches", "coppice_proxy_watch_dials_total"},
    {"learners-let-go", "coppice_proxy_let_go_total"},
    {"outcomes-unknown-to-a-proxy", "coppice_proxy_outcome_unknown_total"},
};

void CountProxy(proxy::Proxy& proxy, Coverage& coverage) {
  for (const auto& [line, metric] : kProxyCounters)
    coverage.Add(line, proxy.metrics().Total(metric));
  coverage.Add(
      "events-paused-by-a-proxy",
      static_cast<std::uint64_t>(proxy.metrics().Gauge("coppice_watch_memory_pauses_total")));
  for (int i = 0; i < proxy.runtime().io_count(); ++i) {
    coverage.Add("joined-a-wider-subscription", proxy.loop(i).watches().feeds().joined());
  }
}

// The same for a voter or learner.
constexpr std::pair<const char*, const char*> kStoreCounters[] = {
    {"logins-dropped-from-the-queue", "coppice_logins_abandoned_total"},
};

void CountStore(node::StoreTier& tier, Coverage& coverage) {
  for (const auto& [line, metric] : kStoreCounters) {
    const double computed = tier.metrics().Gauge(metric);
    coverage.Add(line, tier.metrics().Total(metric) + static_cast<std::uint64_t>(computed));
  }
  coverage.Add("values-read-from-disk", tier.core().store().Values().reads);
}

}  // namespace

void CountMetrics(Machine& machine, Coverage& coverage) {
  if (proxy::Proxy* const proxy = machine.proxy()) CountProxy(*proxy, coverage);
  if (node::StoreTier* const tier = machine.tier_of_store()) CountStore(*tier, coverage);
}

}  // namespace coppice::sim
