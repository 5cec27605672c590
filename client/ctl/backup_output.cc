#include "client/ctl/backup_output.h"

#include <fcntl.h>
#include <fnmatch.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>
#include <cstdlib>
#include <ctime>
#include <filesystem>
#include <system_error>
#include <utility>

#include "common/io/disk/posix_disk.h"

namespace coppice::ctl {
namespace {

namespace fs = std::filesystem;

constexpr std::string_view kPartPattern = "coppicectl-XXXXXX.part";  // also in the backup job
constexpr const char* kPartGlob = "coppicectl-??????.part";
constexpr int kPartSuffixBytes = 5;
constexpr std::time_t kPartAbandonedS = std::time_t{24} * 3600;

Status LastWriteError(const std::string& context = "") {
  return MakeStatus(StatusCode::kUnavailable, context + std::generic_category().message(errno));
}

Status WriteToStream(std::FILE* stream, std::string_view piece) {
  const bool written = std::fwrite(piece.data(), 1, piece.size(), stream) == piece.size() &&
                       std::fflush(stream) == 0;
  return written ? OkStatus() : LastWriteError();
}

// A writer holds a lock on its file. On a file system without locks, only the age can tell.
bool IsAbandonedPart(int file) {
  if (flock(file, LOCK_EX | LOCK_NB) == 0) return true;
  struct stat info {};
  return errno != EWOULDBLOCK && fstat(file, &info) == 0 &&
         std::time(nullptr) - info.st_mtime > kPartAbandonedS;
}

// Covers the whole directory, because scheduled backups often have a new name each time.
void RemoveAbandonedParts(const fs::path& directory) {
  std::error_code error;
  for (fs::directory_iterator it(directory, error), end; !error && it != end; it.increment(error)) {
    if (fnmatch(kPartGlob, it->path().filename().c_str(), 0) != 0) continue;
    const int file = open(it->path().c_str(), O_RDWR | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    if (file < 0) continue;
    if (IsAbandonedPart(file)) unlink(it->path().c_str());
    close(file);
  }
}

// PartFile is one writer's temporary file. It gets the backup's name only once it is complete and
// synced, and is deleted otherwise.
class PartFile {
 public:
  PartFile() = default;
  ~PartFile() {
    if (!path_.empty()) unlink(path_.c_str());
    if (stream_ != nullptr) std::fclose(stream_);
  }
  PartFile(const PartFile&) = delete;
  PartFile& operator=(const PartFile&) = delete;

  Status Create(const fs::path& directory) {
    while (true) {
      std::string path = directory / kPartPattern;
      const int file = mkostemps(path.data(), kPartSuffixBytes, O_CLOEXEC);
      if (file < 0) return LastWriteError("cannot create a file in " + directory.string() + ": ");
      // Until it is locked, another writer may take the file for an abandoned one.
      (void)flock(file, LOCK_EX);
      if (access(path.c_str(), F_OK) != 0 && errno == ENOENT) {
        close(file);
        continue;
      }
      path_ = std::move(path);
      stream_ = fdopen(file, "w");
      if (stream_ != nullptr) return OkStatus();
      close(file);
      return LastWriteError();
    }
  }
  const std::string& path() const { return path_; }
  Status Add(std::string_view piece) { return WriteToStream(stream_, piece); }
  Status Publish(const std::string& name) {
    if (fdatasync(fileno(stream_)) != 0) return LastWriteError("cannot sync it: ");
    if (std::rename(path_.c_str(), name.c_str()) != 0) {
      return LastWriteError("cannot rename " + path_ + ": ");
    }
    path_.clear();
    return OkStatus();
  }

 private:
  std::string path_;  // empty while there is no file to delete
  std::FILE* stream_ = nullptr;
};

}  // namespace

Status SaveBackup(const std::string& path, bool to_stdout,
                  const std::function<Status(const BackupSink&)>& source,
                  const std::function<Status(const std::string&)>& check) {
  if (to_stdout) return source(std::bind_front(WriteToStream, stdout));
  if (std::error_code ignored;
      std::filesystem::is_directory(std::filesystem::symlink_status(path, ignored))) {
    return MakeStatus(StatusCode::kInvalidArgument, path + " is a directory; name a file");
  }
  const fs::path directory = fs::path(path).has_parent_path() ? fs::path(path).parent_path() : ".";
  RemoveAbandonedParts(directory);
  PartFile part;
  COPPICE_RETURN_IF_ERROR(part.Create(directory));
  COPPICE_RETURN_IF_ERROR(source([&](std::string_view piece) { return part.Add(piece); }));
  if (check) COPPICE_RETURN_IF_ERROR(check(part.path()));
  COPPICE_RETURN_IF_ERROR(part.Publish(path));
  return io::PosixDisk().SyncDirectory(directory);
}

Outcome RequireRedirectedStdout() {
  if (isatty(STDOUT_FILENO) != 1) return {};
  return BadArgs("a backup is binary and standard output is a terminal: redirect it");
}

}  // namespace coppice::ctl
