#pragma once

#include <memory>
#include <string>

#include "common/base/status.h"
#include "common/io/disk/disk.h"
#include "voter/wal/recovery.h"
#include "voter/wal/segment.h"

namespace coppice::wal {

// SyncMark records how far the log has been synced, so that recovery can tell lost records from a
// torn write (docs/internals/formats.md, "Log").
//
// The mark is written after each sync has returned, and is never synced itself. Whichever version
// survives a power loss is therefore a lower bound. It has its own file, because it must survive
// the truncation or removal of a segment. Thread: one at a time. The disk outlives it.
class SyncMark {
 public:
  SyncMark(io::Disk& disk, std::string directory, const Owner& owner);

  // DataLoss if a log that ends with `last` lacks synced records. A mark that is missing, corrupt
  // or another node's proves nothing. Returns the offset up to which `last` is known to be durable.
  // Changes nothing.
  StatusOr<std::uint64_t> Check(const Segment& last) const;
  // Records that `last` is durable, including its name. A full disk keeps the previous mark, and is
  // not an error.
  Status Record(const Segment& last);
  // Durably removes the mark of an earlier log, before a new one is created in its directory.
  Status Reset();

 private:
  Status Write(const Segment& last);

  io::Disk& disk_;
  const std::string directory_;
  const std::string path_;
  std::string prefix_;  // the magic number and the owner
  std::unique_ptr<io::File> file_;
};

}  // namespace coppice::wal
