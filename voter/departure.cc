#include "voter/departure.h"

#include <sysexits.h>

#include "common/base/log.h"
#include "voter/membership/cluster.h"
#include "voter/membership/directories.h"
#include "voter/membership/outdated.h"

namespace coppice::voter {

void Departure::Exit(int code) {
  exited_ = true;
  host_.EndProcess(code);
}

void Departure::ExitWrongDirectory(bool only_voter) {
  COPPICE_LOG(kError,
              "this voter joined its cluster with another data directory, and exits: this "
              "directory lacks its votes and log. Start it with the old one; if that is lost, "
              "remove the member and add it again");
  // A lone voter would acknowledge writes again after each restart.
  if (only_voter) MarkOutdated(disk_, data_dir_);
  Exit(EX_DATAERR);
}

void Departure::ExitOutdated() {
  MarkOutdated(disk_, data_dir_);
  Exit(EX_DATAERR);
}

void Departure::ExitRemoved() {
  // Whoever starts it again is told at once: its own log may not have heard of it.
  const std::string mark = RemovedFile(data_dir_);
  const auto file = disk_.Open(mark, io::Disk::Mode::kCreate);
  if (file.ok()) (void)disk_.SyncDirectory(mark.substr(0, mark.rfind('/')));
  COPPICE_LOG(
      kInfo,
      "this voter was removed from the cluster, and exits. If --rejoin has replaced it, use the "
      "new data directory. Otherwise, to rejoin, remove its data directory, add it as a new "
      "member, and start it with --initial-cluster-state existing");
  Exit(EX_OK);
}

// A sync of the file that remembers the voters' directories has failed.
void Departure::ExitDirectoriesInDoubt() {
  COPPICE_LOG(kError, "{} cannot be synced, so this voter exits: repair the disk and restart",
              Directories::FileIn(data_dir_ + "/member"));
  Exit(EX_IOERR);
}

}  // namespace coppice::voter
