#pragma once

#include <string>

#include "common/base/status.h"
#include "loadgen/generator/options.h"

namespace coppice::loadgen {

// Applies the fleet's defaults and checks its options.
Status CompleteFleetOptions(Options& options);

// Raises the limit of open files, logs in the publisher's user and probes the targets. Blocks.
// Fails if the agents would exceed a limit of this machine, or if no target answers.
Status SetUpFleet(Options& options);

// Returns the error's message. If a limit of this machine caused it, the message names the limit.
std::string WithLimitNamed(const Status& error);

}  // namespace coppice::loadgen
