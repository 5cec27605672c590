#pragma once

#include <functional>
#include <string>
#include <string_view>

#include "client/ctl/exit.h"
#include "common/base/status.h"

namespace coppice::ctl {

// Takes the next piece of a backup file.
using BackupSink = std::function<Status(std::string_view)>;

// Writes what `source` makes to standard output, or to a file that gets the name `path` once it is
// whole and synced. Several processes may write the same path at once. It first deletes the
// temporary files that interrupted writers have left in the directory. `check`, if set, gets the
// path of the whole temporary file; if it fails, `path` stays as it was. Blocks.
Status SaveBackup(const std::string& path, bool to_stdout,
                  const std::function<Status(const BackupSink&)>& source,
                  const std::function<Status(const std::string&)>& check = nullptr);
Outcome RequireRedirectedStdout();

}  // namespace coppice::ctl
