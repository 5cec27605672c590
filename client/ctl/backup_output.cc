#include "client/ctl/backup_output.h"

#include <unistd.h>

#include <cerrno>
#include <cstdio>
#include <filesystem>
#include <memory>
#include <system_error>
#include <utility>

#include "common/io/disk/posix_disk.h"

namespace coppice::ctl {
namespace {

// Writes a file that takes its name once it is whole, so that none is ever taken for one that is.
class Download {
 public:
  static StatusOr<std::unique_ptr<Download>> Begin(io::Disk& disk, const std::string& path) {
    std::unique_ptr<Download> begun(new Download(disk, path));
    (void)disk.Remove(begun->part_);  // A leftover file would keep its mode.
    COPPICE_ASSIGN_OR_RETURN(begun->file_, disk.Open(begun->part_, io::Disk::Mode::kCreateNew));
    return begun;
  }
  ~Download() {
    if (file_ != nullptr) (void)disk_.Remove(part_);
  }
  Download(const Download&) = delete;
  Download& operator=(const Download&) = delete;

  Status Add(std::string_view piece) {
    COPPICE_RETURN_IF_ERROR(file_->WriteAt(size_, piece));
    size_ += piece.size();
    return OkStatus();
  }
  Status Finish() {
    COPPICE_RETURN_IF_ERROR(file_->Sync());
    COPPICE_RETURN_IF_ERROR(disk_.Rename(part_, path_));
    file_ = nullptr;
    const std::size_t slash = path_.rfind('/');
    return disk_.SyncDirectory(slash == std::string::npos ? "." : path_.substr(0, slash + 1));
  }

 private:
  Download(io::Disk& disk, std::string path)
      : disk_(disk), path_(std::move(path)), part_(path_ + ".part") {}

  io::Disk& disk_;
  const std::string path_;
  const std::string part_;
  std::unique_ptr<io::File> file_;  // null once it has its name
  std::uint64_t size_ = 0;
};

Status WriteToStdout(std::string_view piece) {
  if (std::fwrite(piece.data(), 1, piece.size(), stdout) == piece.size() &&
      std::fflush(stdout) == 0) {
    return OkStatus();
  }
  return MakeStatus(StatusCode::kUnavailable, std::generic_category().message(errno));
}

}  // namespace

Status SaveBackup(const std::string& path, bool to_stdout,
                  const std::function<Status(const BackupSink&)>& source) {
  if (to_stdout) return source(WriteToStdout);
  if (std::error_code ignored;
      std::filesystem::is_directory(std::filesystem::symlink_status(path, ignored))) {
    return MakeStatus(StatusCode::kInvalidArgument, path + " is a directory; name a file");
  }
  io::PosixDisk disk;
  COPPICE_ASSIGN_OR_RETURN(const auto download, Download::Begin(disk, path));
  const auto add = [&](std::string_view piece) { return download->Add(piece); };
  COPPICE_RETURN_IF_ERROR(source(add));
  return download->Finish();
}

Outcome RequireRedirectedStdout() {
  if (isatty(STDOUT_FILENO) != 1) return {};
  return BadArgs("a backup is binary and standard output is a terminal: redirect it");
}

}  // namespace coppice::ctl
