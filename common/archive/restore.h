#pragma once

#include <memory>
#include <optional>
#include <vector>

#include "common/archive/catalog.h"
#include "common/archive/replay.h"

// Reading a history of an archive. These functions block. Thread: one.
namespace coppice::archive {

// Whether one of its chains begins before the goal and ends after it.
bool Spans(const History& history, const Goal& goal);

struct Restoration {
  std::unique_ptr<Replay> replay{};  // at the goal; null if that cannot be restored
  std::vector<Status> damage{};      // that was met, even if there was a way around it
  std::vector<Status> unreadable{};  // likewise, the other errors
  Revision revision_min = 0;         // with a time: all changes after it follow this revision
  std::optional<Name> furthest{};    // the last base or segment before the goal that was in reach
};
// Rebuilds the store at `goal`, or at the history's end if that is empty. If objects are damaged
// or unreadable, it tries earlier bases and other learners' chains. It never crosses a gap. It
// fails with FailedPrecondition and a range of revisions if the stamps do not tell a time's
// revision.
StatusOr<Restoration> Restore(const Workspace& workspace, const History& history, Goal goal);

struct Verification {
  std::uint64_t bases = 0;
  std::uint64_t segments = 0;
  std::uint64_t hashes = 0;  // of the whole store, that matched
  std::vector<Status> damage{};
};
// Opens each base, replays the log up to the next one, and compares the hashes of both. What
// retention deletes meanwhile is left out. If an object cannot be read, it goes on with the next
// base unless the target or the disk has failed, and then returns that error.
Status Verify(const Workspace& workspace, const Chain& chain, Verification& out);

}  // namespace coppice::archive
