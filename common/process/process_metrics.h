#pragma once

#include "common/base/memory_plan.h"
#include "common/base/metrics.h"
#include "common/base/node_role.h"
#include "common/process/runtime.h"

namespace coppice::process {

// Registers what every process counts of itself, whatever its tier: turns of its loops that took
// too long, and how full its budgets are. `runtime` outlives `metrics`' last rendering.
// Thread: main's.
void AddProcessMetrics(Runtime& runtime, const MemoryPlan& plan, metrics::Registry& metrics);

// Registers the release, the etcd version that it implements, and the tier.
void AddBuildMetrics(NodeRole role, metrics::Registry& metrics);

}  // namespace coppice::process
