#pragma once

#include "common/base/status.h"
#include "loadgen/generator/options.h"
#include "loadgen/generator/report.h"

namespace coppice::loadgen {

// Grants of leases, or renewals of `keys` leases that were granted before, with a fixed number in
// flight, or at a rate. The first failure ends the run.
StatusOr<RunResult> ExecuteLeases(const Options& options);

}  // namespace coppice::loadgen
