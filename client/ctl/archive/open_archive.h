#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "client/ctl/archive/scratch_directory.h"
#include "client/ctl/flags.h"
#include "client/ctl/progress_bar.h"
#include "common/archive/replay.h"
#include "common/archive/targets/location.h"
#include "common/io/disk/posix_disk.h"

namespace coppice::ctl {

struct ArchiveFlags {
  archive::TargetFlags target;
  std::string history;  // empty: any

  // Adds all but the flag for the URL.
  void Add(FlagSet& flags);
};

// OpenArchive is an archive that a command reads. It never writes to it. Thread: one; calls block.
class OpenArchive {
 public:
  // Fails if the archive has no base, or none of --history.
  Outcome Open(const ArchiveFlags& flags);

  archive::Target& target() { return *target_; }
  // Only the one of --history, if that is given.
  const std::vector<archive::History>& histories() const { return histories_; }
  // Finds the only history, or the only one that fits. Otherwise it fails with a list.
  Outcome Choose(const std::function<bool(const archive::History&)>& fits,
                 const archive::History*& chosen) const;
  // Warns on standard error of each chain that has a log but no base. If `after` is not 0, it
  // leaves out those that end by that time. It fails only if the archive cannot be listed.
  Outcome WarnOfLogsWithoutBase(Micros after = 0);
  // Creates the scratch directory. A replay must end before this object does.
  StatusOr<const archive::Workspace*> MakeWorkspace();
  void ClearProgress() { bar_.Clear(); }

 private:
  io::ReadOnlyDisk archive_disk_;
  io::PosixDisk scratch_disk_;
  std::shared_ptr<archive::Target> target_;
  std::vector<archive::History> histories_;
  std::unique_ptr<ScratchDirectory> scratch_;
  std::optional<archive::Workspace> workspace_;
  ProgressBar bar_{"Reading", ProgressUnit::kRevisions};
};

Failure ErrorOf(const Status& status);
// Its latest object.
const archive::Name& EndOf(const archive::History& history);
// "2027-01-03T14:05:00.000000Z (revision 4711)", for a chain that ends with this object.
std::string EndText(const archive::Name& name);
// "History 5c1d... of cluster 8e9e..."
std::string HistoryTitle(const archive::History& history);

}  // namespace coppice::ctl
