#include "common/process/data_dir/wal_link.h"

#include <fmt/format.h>

#include <filesystem>
#include <system_error>

#include "common/process/data_dir/data_dir.h"

namespace coppice::process {
namespace {

// Relative if the log is inside the data directory, which can then be moved or copied as a whole.
std::filesystem::path WalLinkTarget(const std::string& data_dir, const std::string& wal_dir,
                                    std::error_code& error) {
  const std::filesystem::path from_data = std::filesystem::relative(wal_dir, data_dir, error);
  const bool inside = !from_data.empty() && *from_data.begin() != "..";
  return inside ? std::filesystem::relative(wal_dir, data_dir + "/member", error)
                : std::filesystem::canonical(wal_dir, error);
}

}  // namespace

bool WalIsAt(const std::string& data_dir, const std::string& wal_dir) {
  std::error_code missing;
  return std::filesystem::equivalent(data_dir + "/member/wal", wal_dir, missing);
}

Status LinkWal(io::Disk& disk, const std::string& data_dir, const std::string& wal_dir) {
  const std::string member = data_dir + "/member";
  const std::string link = member + "/wal";
  if (const Status made = disk.CreateDirectories(wal_dir); !made.ok()) {
    return Annotate(made, "--wal-dir");
  }
  COPPICE_RETURN_IF_ERROR(CreateDataDirectory(disk, member));
  if (WalIsAt(data_dir, wal_dir)) return OkStatus();
  std::error_code error;
  // Moving the segments away leaves the lock file and the sync mark behind. The mark shows whether
  // they arrived whole.
  std::error_code no_mark;
  std::filesystem::copy_file(link + "/synced.wal.tmp", wal_dir + "/synced.wal.tmp",
                             std::filesystem::copy_options::skip_existing, no_mark);
  if (!std::filesystem::is_symlink(link, error)) {
    for (const char* name : {"/LOCK", "/synced.wal.tmp"}) (void)disk.Remove(link + name);
  }
  const std::filesystem::path target = WalLinkTarget(data_dir, wal_dir, error);
  if (!error) std::filesystem::remove(link, error);
  if (!error) std::filesystem::create_directory_symlink(target, link, error);
  if (!error) return disk.SyncDirectory(member);
  return MakeStatus(StatusCode::kFailedPrecondition,
                    fmt::format("cannot make {} a symbolic link to --wal-dir {}: {}. Move it out "
                                "of the way, or drop --wal-dir",
                                link, wal_dir, error.message()));
}

}  // namespace coppice::process
