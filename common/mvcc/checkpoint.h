#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/status.h"
#include "common/mvcc/meta.h"

namespace coppice::mvcc {

struct CheckpointFile {
  std::string name;  // without a directory
  std::uint64_t size = 0;
};
// Whether a name from outside is safe to create in a directory.
bool IsCheckpointFileName(std::string_view name);

// Checkpoint is an engine's contents at one moment, as a list of byte streams. Saved as files in an
// empty directory, they open in any engine with the same KvEngine::FileFormat. The engine's
// directory must outlive it. Thread: any, one at a time; destroying it may wait for the disk.
class Checkpoint {
 public:
  virtual ~Checkpoint() = default;

  virtual const std::vector<CheckpointFile>& files() const = 0;
  virtual AppliedMark mark() const = 0;
  // Appends exactly `size` bytes of files()[file] to `out`.
  virtual Status Read(std::size_t file, std::uint64_t offset, std::size_t size,
                      std::string& out) const = 0;
  // Reads that file, and checks its checksums. DataLoss if it is corrupt.
  virtual Status Verify(std::size_t /*file*/) const { return OkStatus(); }
  // That file will not be read again.
  virtual void Release(std::size_t /*file*/) {}
  // Whether the disk is nearly full, and destroying this checkpoint would free some of it.
  virtual bool HoldsNeededSpace() const { return false; }
};

class KvSnapshot;
// Returns the last entry that was applied to `rows`; zero for a new store.
StatusOr<AppliedMark> ReadAppliedMark(const KvSnapshot& rows);

}  // namespace coppice::mvcc
