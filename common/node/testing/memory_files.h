#pragma once

#include <memory>
#include <string>
#include <vector>

#include "common/io/disk/disk.h"
#include "common/mvcc/memory_engine.h"
#include "common/process/host.h"

// The files of a mvcc::MemoryEngine's checkpoint on a disk, for tests and the simulator.
namespace coppice::node {

inline std::vector<std::string> PathsIn(io::Disk& disk, const std::string& directory) {
  std::vector<std::string> paths = disk.List(directory).value_or(std::vector<std::string>());
  for (std::string& path : paths) path.insert(0, directory + "/");
  return paths;
}

// Each step is tried twice, because a planted disk error strikes once.
inline void RemoveMemoryFiles(io::Disk& disk, const std::string& directory) {
  for (const std::string& path : PathsIn(disk, directory)) {
    if (!disk.Remove(path).ok()) (void)disk.Remove(path);
    if (!disk.SyncDirectory(directory).ok()) (void)disk.SyncDirectory(directory);
  }
}

inline Status ImportMemoryFiles(io::Disk& disk, const std::string& directory,
                                mvcc::MemoryDisk& rows) {
  for (const std::string& path : PathsIn(disk, directory)) {
    COPPICE_ASSIGN_OR_RETURN(const auto file, disk.Open(path, io::Disk::Mode::kMustExist));
    std::string bytes;
    COPPICE_RETURN_IF_ERROR(file->ReadAt(0, file->Size().value_or(0), bytes));
    COPPICE_RETURN_IF_ERROR(rows.Import(bytes));
  }
  return OkStatus();
}

// Opens a checkpoint's files in memory. `disk` outlives the result.
inline process::Storage MemoryStorage(io::Disk& disk) {
  const auto open = [&disk](const std::string& path) -> StatusOr<std::unique_ptr<mvcc::KvEngine>> {
    const auto rows = std::make_shared<mvcc::MemoryDisk>();
    COPPICE_RETURN_IF_ERROR(ImportMemoryFiles(disk, path, *rows));
    return std::make_unique<mvcc::MemoryEngine>(rows);
  };
  return {&disk, open, [&disk](const std::string& path) {
            RemoveMemoryFiles(disk, path);
            return OkStatus();
          }};
}

}  // namespace coppice::node
