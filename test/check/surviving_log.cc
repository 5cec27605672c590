#include "test/check/surviving_log.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/file.h>
#include <unistd.h>

#include <cerrno>
#include <filesystem>

#include "common/io/disk/posix_disk.h"
#include "voter/wal/format.h"
#include "voter/wal/wal.h"

namespace coppice::loadgen {
namespace {

// Only asked, not held: io::Disk::Lock would write into the file.
bool IsLocked(const std::string& path) {
  const int fd = open(path.c_str(), O_RDONLY | O_CLOEXEC);
  if (fd < 0) return false;
  const bool locked = flock(fd, LOCK_SH | LOCK_NB) < 0 && errno == EWOULDBLOCK;
  close(fd);
  return locked;
}

}  // namespace

Status ReadSurvivingLog(io::Disk& disk, const std::string& directory, const LogVisitor& visit) {
  wal::Recovered recovered;  // complete before the first entry is read back
  COPPICE_RETURN_IF_ERROR(wal::Wal::Inspect(
      disk, directory, [&](const EntryPtr& entry) { visit(entry, recovered.hard_state.commit); },
      recovered));
  if (recovered.first_index == Index(1)) return OkStatus();
  return MakeStatus(StatusCode::kFailedPrecondition,
                    fmt::format("{} begins with entry {}: to keep it whole, give voters a "
                                "--snapshot-count that they do not reach",
                                directory, recovered.first_index.value()));
}

Status ReadSurvivingLog(const std::string& data_directory, const LogVisitor& visit) {
  std::error_code error;
  const std::string member = data_directory + "/member/wal";
  const std::string directory =
      std::filesystem::is_directory(member, error) ? member : data_directory;
  if (IsLocked(fmt::format("{}/{}", directory, wal::kLockName))) {
    return MakeStatus(StatusCode::kFailedPrecondition,
                      fmt::format("{} is the log of a process that runs; stop it, or give a copy "
                                  "made while it was stopped",
                                  directory));
  }
  io::PosixDisk disk;
  return ReadSurvivingLog(disk, directory, visit);
}

}  // namespace coppice::loadgen
