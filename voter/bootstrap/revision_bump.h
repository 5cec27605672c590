#pragma once

#include "common/base/ids.h"
#include "common/base/status.h"
#include "common/mvcc/store.h"
#include "voter/wal/wal.h"

// The steps with which a forced cluster raises its revision. No log command does that, so they
// rewrite the store, and drop the log that would lead other nodes to the old revision.
// Thread: main's, before anything is served.
namespace coppice::voter {

// Applies the rest of the log, committed or not, and flushes the store.
Status ApplyWholeLog(const wal::Wal& wal, mvcc::Store& store);

// Makes `revision`, which is not below the store's, its revision and its compaction revision, as a
// restore does. That is atomic, and durable when it returns. Only the engine changes, so the caller
// must open the store again.
Status BumpRevision(mvcc::Store& store, Revision revision);

}  // namespace coppice::voter
