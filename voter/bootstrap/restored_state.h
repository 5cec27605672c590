#pragma once

#include <string>

#include "common/base/status.h"
#include "common/io/disk/disk.h"
#include "common/io/transport/restored_state.h"
#include "common/process/host.h"

// The file restored.state keeps a voter's io::RestoredState after its store has moved on
// (docs/internals/formats.md). Thread: main's, before anything is served.
namespace coppice::voter {

// Writes the file if `data_dir` was restored and has not started yet. The summary is taken from the
// store itself, so it covers every option and every release of coppicectl.
Status RecordRestoredState(const process::Storage& storage, const std::string& data_dir);
// Returns the default value if the folder `member` has no such file. DataLoss: it is corrupt.
StatusOr<io::RestoredState> LoadRestoredState(io::Disk& disk, const std::string& member);

}  // namespace coppice::voter
