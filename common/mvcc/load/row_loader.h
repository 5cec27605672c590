#pragma once

#include "common/base/status.h"
#include "common/mvcc/generation.h"

namespace coppice::mvcc {

// Builds a generation's index from its engine's rows, and attaches keys to their leases. The meta
// rows must be loaded already. It keeps as many values as their budget allows. If the index
// outgrows the memory limit and the options say to stop there, it only verifies and counts the
// remaining rows. Errors: Snapshots::Prepare's.
Status LoadRows(GenerationImpl& generation, const StoreOptions& options, LoadProgress& progress);

}  // namespace coppice::mvcc
