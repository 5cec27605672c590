#pragma once

#include "common/base/status.h"
#include "loadgen/generator/options.h"
#include "loadgen/generator/report.h"

namespace coppice::loadgen {

// Starts the agents, measures from when all are up, and ends with a check of every agent. It fails
// only if the start makes no progress; lost leases and gaps are part of the result.
StatusOr<RunResult> ExecuteFleet(const Options& options);

}  // namespace coppice::loadgen
