#include "common/mvcc/rocksdb/rocksdb_checkpoint.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <cerrno>
#include <filesystem>
#include <system_error>
#include <utility>
#include <vector>

#include "common/mvcc/rocksdb/rocksdb_reader.h"
#include "rocksdb/env.h"
#include "rocksdb/sst_file_reader.h"
#include "rocksdb/version.h"

namespace coppice::mvcc {
namespace {

constexpr std::string_view kCheckpointsFolder = "/sending";
// With less free space the store rewrites files to reclaim some, which hard links would defeat.
constexpr std::uint64_t kCheckpointFreeBytes = 256U << 20;

Status CheckpointError(std::string_view action, const std::string& path, int error) {
  return MakeStatus(StatusCode::kInternal, fmt::format("cannot {} {}: {}", action, path,
                                                       std::generic_category().message(error)));
}

Status CheckpointStatus(const rocksdb::Status& status) {
  if (status.ok()) return OkStatus();
  return MakeStatus(status.IsCorruption() ? StatusCode::kDataLoss : StatusCode::kInternal,
                    "rocksdb: " + status.ToString());
}

Status AppendFromFile(const std::string& path, std::uint64_t offset, std::size_t size,
                      std::string& out) {
  const int file = open(path.c_str(), O_RDONLY | O_CLOEXEC);
  if (file < 0) return CheckpointError("open", path, errno);
  constexpr std::size_t kStep = 64U << 10;  // what resize has zeroed is still in the CPU's cache
  out.reserve(out.size() + size);
  int error = 0;
  while (size > 0 && error == 0) {
    const std::size_t at = out.size();
    out.resize(at + std::min(size, kStep));
    const ssize_t got = pread(file, &out[at], out.size() - at, static_cast<off_t>(offset));
    out.resize(at + static_cast<std::size_t>(std::max<ssize_t>(got, 0)));
    if (got > 0) {
      size -= static_cast<std::size_t>(got);
      offset += static_cast<std::uint64_t>(got);
    } else if (got == 0 || errno != EINTR) {
      error = got == 0 ? ENODATA : errno;
    }
  }
  close(file);
  return error == 0 ? OkStatus() : CheckpointError("read", path, error);
}

class LinkedCheckpoint final : public Checkpoint {
 public:
  LinkedCheckpoint(std::string store, std::uint64_t number, FreeSpace free)
      : store_(std::move(store)),
        directory_(fmt::format("{}{}/{}", store_, kCheckpointsFolder, number)),
        free_(std::move(free)) {}
  ~LinkedCheckpoint() override {
    std::error_code ignored;
    std::filesystem::remove_all(directory_, ignored);
    rmdir(Folder().c_str());  // unless it has others
  }
  LinkedCheckpoint(const LinkedCheckpoint&) = delete;
  LinkedCheckpoint& operator=(const LinkedCheckpoint&) = delete;

  // `db` must delete no file meanwhile.
  Status Fill(rocksdb::DB& db) {
    mkdir(Folder().c_str(), S_IRWXU);
    if (mkdir(directory_.c_str(), S_IRWXU) != 0)
      return CheckpointError("create", directory_, errno);
    std::vector<std::string> names;
    std::uint64_t manifest_bytes = 0;
    COPPICE_RETURN_IF_ERROR(
        CheckpointStatus(db.GetLiveFiles(names, &manifest_bytes, /*flush_memtable=*/false)));
    for (const std::string& listed : names) {
      const std::string name = listed.substr(listed.rfind('/') + 1);
      if (name.ends_with(".sst") || name.ends_with(".blob")) {
        COPPICE_RETURN_IF_ERROR(Link(name));
      } else if (name.starts_with("MANIFEST-")) {
        std::string manifest;
        COPPICE_RETURN_IF_ERROR(AppendFromFile(store_ + "/" + name, 0, manifest_bytes, manifest));
        COPPICE_RETURN_IF_ERROR(Write(name, manifest));
        COPPICE_RETURN_IF_ERROR(Write("CURRENT", name + "\n"));
      }
    }
    return OkStatus();
  }

  Status ReadMark() {
    COPPICE_ASSIGN_OR_RETURN(const auto rows, ReadRocksDb(directory_));
    COPPICE_ASSIGN_OR_RETURN(mark_, ReadAppliedMark(*rows));
    return OkStatus();
  }

  const std::vector<CheckpointFile>& files() const override { return files_; }
  AppliedMark mark() const override { return mark_; }
  Status Read(std::size_t file, std::uint64_t offset, std::size_t size,
              std::string& out) const override {
    return AppendFromFile(PathOf(files_[file].name), offset, size, out);
  }
  // ReadMark has checked the manifest. The blob files of early releases are checked by reading
  // rows.
  Status Verify(std::size_t file) const override {
    if (!files_[file].name.ends_with(".sst")) return OkStatus();
    const rocksdb::Options options;
    rocksdb::SstFileReader table(options);
    COPPICE_RETURN_IF_ERROR(CheckpointStatus(table.Open(PathOf(files_[file].name))));
    return CheckpointStatus(table.VerifyChecksum());
  }
  void Release(std::size_t file) override { unlink(PathOf(files_[file].name).c_str()); }

  bool HoldsNeededSpace() const override {
    const auto only_link = [](const std::string& path) {
      struct stat info {};
      return stat(path.c_str(), &info) == 0 && info.st_nlink == 1;
    };
    return free_() < kCheckpointFreeBytes && std::any_of(links_.begin(), links_.end(), only_link);
  }

 private:
  std::string Folder() const { return store_ + std::string(kCheckpointsFolder); }
  std::string PathOf(const std::string& name) const { return directory_ + "/" + name; }

  Status Link(const std::string& name) {
    const std::string& path = links_.emplace_back(PathOf(name));
    struct stat info {};
    if (link((store_ + "/" + name).c_str(), path.c_str()) != 0 || stat(path.c_str(), &info) != 0) {
      return CheckpointError("link", path, errno);
    }
    files_.push_back({name, static_cast<std::uint64_t>(info.st_size)});
    return OkStatus();
  }

  Status Write(const std::string& name, const std::string& bytes) {
    files_.push_back({name, bytes.size()});
    const auto status = rocksdb::WriteStringToFile(rocksdb::Env::Default(), bytes, PathOf(name));
    chmod(PathOf(name).c_str(), S_IRUSR | S_IWUSR);
    return CheckpointStatus(status);
  }

  const std::string store_;
  const std::string directory_;
  const FreeSpace free_;
  std::vector<CheckpointFile> files_;
  std::vector<std::string> links_;
  AppliedMark mark_;
};

}  // namespace

StatusOr<std::unique_ptr<Checkpoint>> LinkCheckpoint(rocksdb::DB& db, FreeSpace free,
                                                     const std::function<Status()>& flush) {
  static std::atomic<std::uint64_t> taken{0};
  if (free() < kCheckpointFreeBytes) {
    return MakeStatus(StatusCode::kResourceExhausted, "the disk is nearly full");
  }
  COPPICE_RETURN_IF_ERROR(flush());
  auto checkpoint = std::make_unique<LinkedCheckpoint>(db.GetName(), ++taken, std::move(free));
  COPPICE_RETURN_IF_ERROR(CheckpointStatus(db.DisableFileDeletions()));
  const Status filled = checkpoint->Fill(db);
#if ROCKSDB_MAJOR < 9
  db.EnableFileDeletions(/*force=*/false);
#else
  db.EnableFileDeletions();
#endif
  COPPICE_RETURN_IF_ERROR(filled);
  COPPICE_RETURN_IF_ERROR(checkpoint->ReadMark());
  return std::unique_ptr<Checkpoint>(std::move(checkpoint));
}

void RemoveCheckpoints(const std::string& path) {
  std::error_code ignored;
  std::filesystem::remove_all(path + std::string(kCheckpointsFolder), ignored);
}

}  // namespace coppice::mvcc
