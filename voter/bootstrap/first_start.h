#pragma once

#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "common/base/status.h"
#include "common/io/disk/disk.h"
#include "common/io/loop.h"
#include "common/io/transport/transport.h"
#include "common/process/host.h"
#include "voter/bootstrap/admission.h"
#include "voter/bootstrap/joining.h"
#include "voter/membership/cluster.h"
#include "voter/membership/directories.h"
#include "voter/options.h"

namespace coppice::voter {

// What precedes Voter::Open where a data directory has never taken part (Directories): makes it,
// listens on the peer addresses, and finds out from the other voters whether this voter has taken
// part with another one. Then what this start made on disk is removed. A voter that was added to a
// running cluster asks that one instead (Joining). So does a voter with --rejoin, once it finds
// that its cluster has started without this directory. Thread: the loop's.
class FirstStart {
 public:
  // False: the directory was admitted, or the voter is alone, and Voter::Open may follow. A
  // directory that cannot be this voter's is an error. Changes nothing.
  static StatusOr<bool> IsDue(const VoterOptions& options, io::Disk& disk);

  // `disk`, `host` and `loop` outlive it.
  FirstStart(const VoterOptions& options, process::Host& host, io::Loop& loop, io::Disk& disk);
  ~FirstStart();
  // `done` runs once, from within a turn or from within Start: OK, and Voter::Open may follow once
  // this has died; or why the voter must not start.
  void Start(Admission::Done done);

 private:
  Status Open();
  void Admitted(const Status& status);
  Status LeaveAdmission();
  Status Join();
  void AskCluster(std::uint64_t directory);
  void ClusterAnswered(const StatusOr<process::Joined>& joined);
  Status Take(const StatusOr<process::Joined>& joined);
  void Finish(const Status& status);
  void RemoveWhatItMade();

  const VoterOptions options_;
  process::Host& host_;
  io::Loop& loop_;
  io::Disk& disk_;
  const std::string folder_;
  std::vector<std::string> made_;  // folders, the innermost first
  std::unique_ptr<io::File> lock_;
  std::optional<Directories> directories_;
  std::unique_ptr<io::Transport> transport_;
  std::unique_ptr<Admission> admission_;
  bool founding_ = false;    // admission_ is still asking
  bool may_rejoin_ = false;  // --rejoin, unless the directory holds a restored backup
  std::unique_ptr<io::Transport> join_transport_;  // names no cluster
  std::unique_ptr<Joining> joining_;
  bool asked_before_ = false;  // an earlier Joining may have asked with this directory
  std::unique_ptr<io::Listener> listener_;
  Admission::Done done_;
};

// Runs PrepareDirectories and then, if it is due, the first start on a loop of its own: blocks, for
// as long as it takes. Cancelled if a signal asks the process to stop meanwhile.
Status PassFirstStart(const VoterOptions& options, process::Host& host, io::Disk& disk);

}  // namespace coppice::voter
