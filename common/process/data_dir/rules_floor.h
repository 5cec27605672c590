#pragma once

#include <cstdint>
#include <string>
#include <utility>

#include "common/base/ids.h"
#include "common/base/status.h"
#include "common/io/disk/disk.h"

namespace coppice::process {

// Returns bytes that change whenever the store in `folder` is replaced, or opened by any release.
StatusOr<std::string> StoreOpening(io::Disk& disk, const std::string& folder);

// RulesFloor records how far a restarted node must apply the log before its users and roles are at
// least as new as any that it has enforced (ADR 0040). It is kept in the file rules.floor
// (docs/internals/formats.md).
//
// Releases before 0.5 do not maintain the file. It therefore names the store's latest opening, and
// is void once another program has opened the store. Thread: any, one at a time.
class RulesFloor {
 public:
  // No entry reaches it, so the node waits for a ReadIndex round.
  static constexpr Index kUnknown{UINT64_MAX};

  // `folder` has the file store.place. The disk outlives this.
  RulesFloor(io::Disk& disk, std::string folder) : disk_(disk), folder_(std::move(folder)) {}

  // Call these around the opening of the store's engine, to carry the floor over to that opening.
  // `first_start`: no node has run on this directory, so its floor is 0.
  void BeforeOpen(bool first_start) { recovered_ = first_start ? Index(0) : Load(); }
  void AfterOpen();
  // The floor that BeforeOpen found; kUnknown if the file was missing, corrupt or void.
  Index recovered() const { return recovered_; }
  // Records `floor` for the current store. Durable when it returns. It needs no free space: if
  // the file cannot be written, it is removed, which means kUnknown. Errors are io::ReplaceFile's.
  Status Save(Index floor);
  // The same for a floor that is no higher than the recorded one. A failure is only logged, as it
  // merely makes the next start wait.
  void Refresh(Index floor);

 private:
  StatusOr<std::string> Encode(Index floor) const;
  Index Load() const;

  io::Disk& disk_;
  const std::string folder_;
  Index recovered_ = kUnknown;
};

}  // namespace coppice::process
