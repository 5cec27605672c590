#pragma once

#include "common/base/status.h"
#include "loadgen/generator/options.h"

namespace coppice::loadgen {

// Looks for keys that the generator did not write, before a `kube` run. It fails if one is under
// /registry/, and otherwise sets `options.foreign_key`, which turns compaction off. Blocks.
Status SurveyKubeStore(Options& options);

}  // namespace coppice::loadgen
