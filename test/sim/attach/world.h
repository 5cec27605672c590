#pragma once

#include "test/sim/plan.h"
#include "test/sim/run.h"

namespace coppice::sim {

// Runs a cluster that attaches to a model of etcd and takes over from it
// (docs/internals/simulator.md). The plan gives the nodes and the network; the seed alone gives
// etcd and the faults.
RunResult RunAttached(Plan plan, const RunOptions& options);

}  // namespace coppice::sim
