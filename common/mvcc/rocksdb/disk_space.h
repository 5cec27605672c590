#pragma once

#include <cstdint>
#include <functional>
#include <string>

namespace coppice::mvcc {

// Large SST files leave this much free, because the Raft log may share the disk and grows by 4 MiB
// at a time. Without the log, nothing could be deleted.
constexpr std::uint64_t kLogMarginBytes = 5U << 20;

// Returns the free space of the store's disk; UINT64_MAX if it is unknown. Thread: any.
using FreeSpace = std::function<std::uint64_t()>;
// `as_root` includes the blocks that the file system keeps for root.
FreeSpace FreeSpaceOf(std::string directory, bool as_root);

// DiskReserve holds disk space in a file without contents, and gives it up when the disk is full:
// 40 MiB for ordinary writes, 16 MiB for deletes and their cleanup, and a last MiB only for opening
// the store. It ignores errors, since the store works without a reserve. Thread: one at a time.
class DiskReserve {
 public:
  DiskReserve(const std::string& directory, FreeSpace free);

  // Makes room for the files that RocksDB writes when it opens a store.
  void BeforeOpen();
  // Shrinks or refills the file, according to the free space.
  void Adjust();

 private:
  void Resize(std::uint64_t bytes);

  const std::string path_;
  const FreeSpace free_;
  std::uint64_t bytes_ = 0;
};

}  // namespace coppice::mvcc
