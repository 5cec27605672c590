#pragma once

#include <algorithm>
#include <string>
#include <utility>

#include "common/base/time.h"
#include "common/io/disk/disk.h"
#include "common/process/host.h"

namespace coppice::voter {

// Departure exits the process of a voter that may no longer take part. It logs the cause, and marks
// the data directory where a restart must be refused. Thread: the core loop's.
class Departure {
 public:
  // `host` and `disk` outlive this.
  Departure(process::Host& host, io::Disk& disk, std::string data_dir)
      : host_(host), disk_(disk), data_dir_(std::move(data_dir)) {}

  // A removed voter first answers the requests that are waiting. Call ExitRemoved at `due`.
  void NoteRemoval(Time now) { due_ = std::min(due_, now + kSecond); }
  Time due() const { return due_; }

  void ExitRemoved();
  void ExitWrongDirectory(bool only_voter);
  void ExitOutdated();
  void ExitDirectoriesInDoubt();  // Directories::in_doubt
  void Exit(int code);
  // A simulated process runs until the end of its turn.
  bool exited() const { return exited_; }

 private:
  process::Host& host_;
  io::Disk& disk_;
  const std::string data_dir_;
  Time due_ = kNever;
  bool exited_ = false;
};

}  // namespace coppice::voter
