#pragma once

#include "common/base/status.h"
#include "common/mvcc/generation.h"

namespace coppice::mvcc {

// The phases of Upkeep::CollectGarbage, one slice per call. Thread: the writer.

// Moves the released versions of the next keys from the index to the sweep's queue, and records
// their deletes. Returns whether the index changed.
bool SweepIndex(GenerationImpl& generation);
// Writes those records, unless that is done. No row may be erased before.
Status StoreDeleteTable(GenerationImpl& generation);
// Erases the oldest rows of that queue from the engine.
// After a failure, such as a full disk, the next call tries the same rows.
Status EraseReleased(GenerationImpl& generation);
// Erases some of the stamps that the sweep's compaction has released. Returns whether there were
// any.
StatusOr<bool> EraseReleasedStamps(GenerationImpl& generation);

}  // namespace coppice::mvcc
