#pragma once

#include "common/base/status.h"
#include "loadgen/generator/options.h"
#include "loadgen/generator/report.h"

namespace coppice::loadgen {

// Runs the scenario on --threads threads until its end. Unavailable: a target cannot be reached.
StatusOr<RunResult> Execute(const Options& options);

}  // namespace coppice::loadgen
