#pragma once

#include <cstddef>
#include <utility>
#include <vector>

#include "common/base/memory_plan.h"
#include "common/base/metrics.h"
#include "common/base/node_role.h"
#include "common/process/runtime.h"
#include "common/rpc/server.h"

namespace coppice::process {

// Registers what every process counts of itself, whatever its tier: turns of its loops that took
// too long, and how full its budgets are. `runtime` outlives `metrics`' last rendering.
// Thread: main's.
void AddProcessMetrics(Runtime& runtime, const MemoryPlan& plan, metrics::Registry& metrics);

// The same of clients' connections, of which there may be `clients_max`. The servers outlive
// `metrics`' last rendering.
void AddConnectionMetrics(const std::vector<std::pair<io::Loop*, rpc::Server*>>& servers,
                          std::size_t clients_max, metrics::Registry& metrics);

// Registers the release, the etcd version that it implements, and the tier.
void AddBuildMetrics(NodeRole role, metrics::Registry& metrics);

// Monitoring has few connections, which clients cannot take away from it.
constexpr std::size_t kMetricsClientsMax = 32;
rpc::ServerOptions MetricsServerOptions(Runtime& runtime);

}  // namespace coppice::process
