#pragma once

#include "common/base/status.h"
#include "common/io/disk/disk.h"
#include "voter/options.h"

namespace coppice::voter {

// Checks --data-dir and --wal-dir before every start, warns if other users can access them, and
// links the log to --wal-dir (common/process/data_dir/wal_link.h). It never starts a new log in
// place of a missing one, and never chooses between two logs: FailedPrecondition, with nothing
// changed. With --rejoin, it sets an outdated directory aside (voter/membership/outdated.h).
// `disk` is the real file system. Thread: main's.
Status PrepareDirectories(const VoterOptions& options, io::Disk& disk);

}  // namespace coppice::voter
