#pragma once

#include <memory>
#include <string>

#include "client/ctl/command.h"

namespace coppice::ctl {

// BackupSource is the connection from which `snapshot save` reads.
struct BackupSource {
  std::unique_ptr<Stubs> stubs;
  std::string token;
  Status current;         // OK if it answered a linearizable read, and otherwise why it did not
  Revision revision = 0;  // of that read
};

// Chooses the first endpoint that is up to date. If none is, as without a quorum, it chooses the
// one with the highest revision. Blocks.
Outcome ChooseBackupSource(Context& context, BackupSource& chosen);

// Fails, with the cause and the remedy, unless the source is current.
Status RequireCurrent(const BackupSource& source);

// A balancer in front of etcd may pass the read and the download to different members. If the
// downloaded file is older than the read, the source is no longer current. Blocks.
void CompareWithDownload(const std::string& download, BackupSource& source);

// Fails if replacing the file `path` by an unconfirmed download could lose data. Blocks.
Status CheckReplaceable(const std::string& path, const std::string& download);

}  // namespace coppice::ctl
