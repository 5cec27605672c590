#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <utility>

#include "common/base/ids.h"
#include "common/base/status.h"
#include "common/io/disk/disk.h"

namespace coppice::process {

// ServedMark records the last entry whose effects clients may have seen, so that a node can return
// to it after a crash (ADR 0054). It is kept in the file served.mark, which is never synced: it
// survives the process, but not always the machine.
//
// The mark is void once the store has been replaced without a call of Bind, or opened by a release
// that does not maintain the file. I/O errors are only logged. Thread: any, one at a time.
class ServedMark {
 public:
  struct Position {
    Index index;
    Term term;
    bool operator==(const Position&) const = default;
  };

  // `folder` has the file store.place. The disk outlives this.
  ServedMark(io::Disk& disk, std::string folder) : disk_(disk), folder_(std::move(folder)) {}

  // Reads the file, before the store is opened. A new directory needs no call.
  void Load();
  // What Load found; zero if the file was missing, torn or void.
  Position recovered() const { return recovered_; }
  // The recovered mark has been reached, or does not belong to this node's history.
  void Forget() { recovered_ = {}; }
  // Carries the mark over to the store that was just opened, or installed from a snapshot.
  void Bind();
  // Sets the mark to a committed entry, but not below recovered(). Costs one write if it changes.
  void Set(Position position);

 private:
  Status Write();

  io::Disk& disk_;
  const std::string folder_;
  std::unique_ptr<io::File> file_;  // null until it is bound
  std::uint32_t store_crc_ = 0;
  Position recovered_;
  Position position_;
  bool failing_ = false;
};

}  // namespace coppice::process
