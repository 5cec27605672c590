#pragma once

#include "common/base/status.h"
#include "test/sim/archive/archive.h"
#include "test/sim/committed_log.h"

namespace coppice::sim {

// Verifies the archive of a cluster that was never replaced, exports it at random revisions and
// times, and compares each export with a replay of the whole committed log.
Status CheckExports(SimArchive& archive, const CommittedLog& log, Coverage& coverage);

}  // namespace coppice::sim
