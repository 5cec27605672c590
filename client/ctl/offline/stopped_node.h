#pragma once

#include <memory>
#include <string>
#include <vector>

#include "client/ctl/backup_output.h"
#include "common/io/disk/disk.h"
#include "common/mvcc/meta.h"
#include "common/mvcc/store.h"

namespace coppice::ctl {

// Returns the paths of the stores that a learner has kept in `data_dir`.
std::vector<std::string> KeptStoresIn(const std::string& data_dir);

// StoppedNode reads the data directory of a stopped voter or learner, or a kept store, without
// changing it. A voter's state includes its whole log, as after --force-new-cluster. While this
// object lives, the node cannot start. Thread: one.
class StoppedNode {
 public:
  // Fails if the directory is in use, is not a node's, is corrupt or has no data. The message is
  // meant to follow the directory's name. `without_log` reads a voter's store alone.
  static StatusOr<StoppedNode> Open(const std::string& data_dir, bool without_log);
  // The same for a store that the caller has open, and no longer changes.
  static StatusOr<StoppedNode> OfRows(std::shared_ptr<const mvcc::KvSnapshot> rows);

  Status WriteBackup(const BackupSink& add) const;
  // One line with the revision and the applied index.
  std::string Summary() const;
  // What the backup may lack, or should not be trusted for.
  const std::vector<std::string>& warnings() const { return warnings_; }

 private:
  StoppedNode() = default;
  Status Lock(io::Disk& disk, const std::string& path);
  Status Load(io::Disk& disk, const std::string& folder, bool replays);
  Status CheckAttachment();
  void WarnOfLostEntries(io::Disk& disk, const std::string& folder);

  std::vector<std::unique_ptr<io::File>> locks_;
  std::shared_ptr<const mvcc::KvSnapshot> rows_;
  mvcc::AppliedMark flushed_;  // of the store on disk
  mvcc::AppliedMark last_;     // of `rows_`
  std::vector<std::string> warnings_;
};

}  // namespace coppice::ctl
