#pragma once

#include "client/ctl/archive/open_archive.h"
#include "client/ctl/history/summary.h"

namespace coppice::ctl {

// One of `first` and `since` is set.
struct ArchivedRange {
  KeySpan span;
  Revision first = 0;
  Micros since = 0;
};

// Passes the archive's revisions of that range to `take`, in order. It reports gaps and the
// archive's end on standard error, and fails at a damaged object that no other one replaces.
// Blocks.
Outcome ListArchived(const ArchiveFlags& flags, const ArchivedRange& range,
                     const SummaryFilter& filter, const TakeSummary& take);

}  // namespace coppice::ctl
