#pragma once

#include <memory>
#include <string>

#include "client/ctl/command.h"

namespace coppice::ctl {

// BackupSource is the connection from which `snapshot save` reads.
struct BackupSource {
  std::unique_ptr<Stubs> stubs;
  std::string token;
  Status current;  // OK if it answered a linearizable read, and otherwise why it did not
};

// Chooses the first endpoint that is up to date. If none is, as without a quorum, it chooses the
// one with the highest revision. Blocks.
Outcome ChooseBackupSource(Context& context, BackupSource& chosen);

}  // namespace coppice::ctl
