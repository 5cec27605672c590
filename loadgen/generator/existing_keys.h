#pragma once

#include "common/base/status.h"
#include "loadgen/generator/options.h"

namespace coppice::loadgen {

// Lists the keys under --prefix at the first target, without their values, and sets `options.found`
// and `options.keys`. It keeps the first --keys of them, in at most 64 MiB. Blocks, and only reads.
// NotFound: the prefix has no keys.
Status FindExistingKeys(Options& options);

}  // namespace coppice::loadgen
