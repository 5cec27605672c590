#pragma once

#include "test/sim/coverage.h"

namespace coppice::sim {

class Machine;

// Adds the coverage lines that a process counts itself. Call it once, just before the process ends.
void CountMetrics(Machine& machine, Coverage& coverage);

}  // namespace coppice::sim
