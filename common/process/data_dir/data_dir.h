#pragma once

#include <string>

#include "common/base/status.h"
#include "common/io/disk/disk.h"

namespace coppice::process {

// Whether a voter, or a learner, may take `data_dir` for its own: it may be missing or empty, or be
// of such a process. That of the other tier, of an etcd server, or one that lacks the part that its
// store depends on: FailedPrecondition, with what to do. Asked before a lock is taken, so that a
// wrong --data-dir leaves no trace; changes nothing. Thread: any.
Status CheckVoterDirectory(io::Disk& disk, const std::string& data_dir);
Status CheckLearnerDirectory(io::Disk& disk, const std::string& data_dir);
// The part of CheckVoterDirectory that does not depend on the log.
Status CheckNotForeignToVoter(io::Disk& disk, const std::string& data_dir);
// For a voter without --data-dir. Fails if NAME.coppice has no store while etcd's default
// directory, NAME.etcd, has data. The error ends with the command that migrates it.
Status CheckDefaultDirectory(io::Disk& disk, const std::string& name);
// Whether `directory` has log segments.
bool HoldsWal(io::Disk& disk, const std::string& directory);
// Whether a voter has run in `data_dir`, so that it must not start without its log.
StatusOr<bool> NeedsWal(io::Disk& disk, const std::string& data_dir);
// The error for such a voter when its log is missing.
Status MissingWal(const std::string& data_dir);
// Logs a warning if `directory` exists on the real file system and grants other users any access.
void WarnIfAccessibleToOthers(const std::string& directory);
// Creates what is missing of `directory`, and makes the names in it durable: a process that died
// may have left a file that took another one's place, and that a power cut would take back. Whoever
// reads it acts on it, as by removing the store that it says is old.
Status CreateDataDirectory(io::Disk& disk, const std::string& directory);
// What made a data directory unusable, with what to do about it.
Status WrongDataDir(const Status& error);

}  // namespace coppice::process
