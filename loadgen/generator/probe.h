#pragma once

#include "common/base/status.h"
#include "loadgen/generator/options.h"

namespace coppice::loadgen {

// Sends each target one read of the run's first key, and sets the target's `kind` from the reply's
// trailers. A target that fails or takes over 5 s stays kUnknown, with its `probe_error`. Blocks.
// FailedPrecondition: a target is etcd, and the run asks for reads that etcd does not have.
Status ProbeTargets(Options& options);

}  // namespace coppice::loadgen
