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
  // Finds the only history, or the only one that fits. Otherwise it fails with a list. Chains
  // that cannot be read count only if nothing else fits.
  Outcome Choose(const std::function<bool(const archive::History&)>& fits,
                 const archive::History*& chosen) const;
  // Adds to `lost` each log that has lost its base and is newer than all that can be restored, and
  // warns on standard error of the other logs without a base. With `after`, it leaves out those
  // that end before that history does. It fails only if the archive cannot be listed.
  Outcome CheckLogsWithoutBase(std::vector<std::string>& lost,
                               const archive::History* after = nullptr);
  // Fails if another history has taken over from this one, or if chains that cannot be read may
  // have a later state.
  Outcome RequireNewest(const archive::History& history) const;
  // Creates the scratch directory. A replay must end before this object does.
  StatusOr<const archive::Workspace*> MakeWorkspace();
  void ClearProgress() { bar_.Clear(); }

 private:
  io::ReadOnlyDisk archive_disk_;
  io::PosixDisk scratch_disk_;
  std::shared_ptr<archive::Target> target_;
  std::vector<archive::History> histories_;
  bool selected_ = false;                     // by --history
  std::vector<archive::History> unselected_;  // the others
  std::unique_ptr<ScratchDirectory> scratch_;
  std::optional<archive::Workspace> workspace_;
  ProgressBar bar_{"Reading", ProgressUnit::kRevisions};
};

Failure ErrorOf(const Status& status);
// "2027-01-03T14:05:00.000000Z (revision 4711)", for a chain that ends with this object.
std::string EndText(const archive::Name& name);
// Two of those, joined by "to".
std::string PeriodText(const archive::Name& base, const archive::Name& last);
// A sentence that names the end of what can be restored.
std::string LastTimeText(const archive::Name& end);
// "History 5c1d... of cluster 8e9e..."
std::string HistoryTitle(const archive::History& history);

}  // namespace coppice::ctl
