#pragma once

#include "common/base/status.h"
#include "loadgen/generator/options.h"
#include "loadgen/generator/report.h"
#include "test/check/history.h"

namespace coppice::loadgen {

// Runs the scenario on --threads threads until its end or an interruption (control.h). The result
// has 0 seconds if that came before the measurement. `history` is for --record, or null.
// Unavailable: a target cannot be reached.
StatusOr<RunResult> Execute(const Options& options, HistoryWriter* history);

}  // namespace coppice::loadgen
