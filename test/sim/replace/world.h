#pragma once

#include "test/sim/plan.h"
#include "test/sim/run.h"

namespace coppice::sim {

// Runs one seed of `--replace 1`: all voters are wiped or rolled back to a disk image, while the
// learners and proxies survive (docs/internals/simulator.md).
RunResult RunReplaced(Plan plan, const RunOptions& options);

}  // namespace coppice::sim
