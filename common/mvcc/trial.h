#pragma once

#include "common/mvcc/reader.h"
#include "common/mvcc_types/ops.h"

namespace coppice::mvcc {

// Whether the command needs a value that is not in memory in that state, or takes too long to
// tell. `wanted`: a client waits for its result. Changes nothing. Thread: the writer.
bool ReadsFromEngine(ReadState state, const Command& command, bool wanted);

}  // namespace coppice::mvcc
