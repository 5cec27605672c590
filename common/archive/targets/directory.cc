#include "common/archive/targets/directory.h"

#include <algorithm>
#include <utility>

#include "common/io/disk/replace_file.h"

namespace coppice::archive {
namespace {

constexpr std::ptrdiff_t kObjectDepth = 3;  // KIND/LEARNER/CHAIN/
constexpr std::size_t kBatchGrowth = 8;

std::string FolderOfPath(const std::string& path) {
  return path.substr(0, path.rfind('/'));
}

}  // namespace

DirectoryTarget::DirectoryTarget(io::Disk& disk, std::string root, DirectoryOptions options)
    : disk_(disk), root_(std::move(root) + "/"), options_(std::move(options)) {}

Status DirectoryTarget::RequireRoot() const {
  const Status listed = disk_.List(root_.substr(0, root_.size() - 1)).status();
  if (listed.code() != StatusCode::kNotFound) return listed;
  return MakeStatus(StatusCode::kUnavailable, "the directory " + root_ + " does not exist");
}

Status DirectoryTarget::UnlessAbsent(const Status& error, const std::string& path) const {
  if (error.code() == StatusCode::kNotFound) return RequireRoot();
  if (error.code() != StatusCode::kInternal) return error;
  // Other programs may leave files where we have folders.
  const auto file = disk_.Open(path, io::Disk::Mode::kMustExist);
  std::string byte;
  return file.ok() && (*file)->ReadAt(0, 1, byte).ok() ? OkStatus() : error;
}

Status DirectoryTarget::Put(const Name& name, std::string_view bytes) {
  const std::string path = root_ + name.ToString();
  Status written = io::ReplaceFile(disk_, path, bytes);
  if (written.code() == StatusCode::kNotFound) {
    COPPICE_RETURN_IF_ERROR(RequireRoot());
    COPPICE_RETURN_IF_ERROR(disk_.CreateDirectories(FolderOfPath(path)));
    written = io::ReplaceFile(disk_, path, bytes);
  }
  if (!written.ok()) disk_.Remove(path + ".new").IgnoreError();
  return written;
}

StatusOr<std::string> DirectoryTarget::Get(const Name& name) {
  auto opened = disk_.Open(root_ + name.ToString(), io::Disk::Mode::kMustExist);
  if (opened.status().code() == StatusCode::kNotFound) {
    COPPICE_RETURN_IF_ERROR(RequireRoot());
  }
  COPPICE_ASSIGN_OR_RETURN(const auto file, std::move(opened));
  COPPICE_ASSIGN_OR_RETURN(const std::uint64_t size, file->Size());
  if (size > kObjectBytesMax) return MakeStatus(StatusCode::kDataLoss, "it is too large");
  std::string bytes;
  COPPICE_RETURN_IF_ERROR(file->ReadAt(0, size, bytes));
  return bytes;
}

Status DirectoryTarget::List(const std::string& folder, const std::string& after,
                             const Visit& visit) {
  COPPICE_RETURN_IF_ERROR(RequireRoot());
  return Walk(folder, after, visit).status();
}

Status DirectoryTarget::Scan(const std::string& folder, const DirectoryOptions::Each& each) const {
  const std::string path = FolderOfPath(root_ + folder);
  if (options_.scan) return UnlessAbsent(options_.scan(path, each), path);
  const StatusOr<std::vector<std::string>> names = disk_.List(path);
  if (names.ok()) std::ranges::for_each(*names, each);
  return UnlessAbsent(names.status(), path);
}

StatusOr<std::vector<std::string>> DirectoryTarget::ReadBatch(const std::string& folder,
                                                              const std::string& after,
                                                              std::size_t files_max) const {
  // Of two files that appear during a scan, readdir may return only the later one, which would look
  // like a hole in the log. Segments are written in order, so all up to the last one that a first
  // scan sees are there for the whole of a second.
  const bool is_log = folder.starts_with(FolderOf(Kind::kSegment, ""));
  std::string newest = after;
  std::vector<std::string> heap;
  if (is_log) {
    COPPICE_RETURN_IF_ERROR(Scan(folder, [&](std::string_view file) {
      if (file > newest && Name::Parse(folder + std::string(file))) newest = file;
    }));
    if (newest == after) return heap;
  }
  COPPICE_RETURN_IF_ERROR(Scan(folder, [&](std::string_view file) {
    if (file <= after || (is_log && file > newest)) return;
    if (heap.size() == files_max) {
      if (file > heap.front()) return;
      std::ranges::pop_heap(heap);
      heap.pop_back();
    }
    heap.emplace_back(file);
    std::ranges::push_heap(heap);
  }));
  std::ranges::sort(heap);
  return heap;
}

StatusOr<bool> DirectoryTarget::WalkChain(const std::string& folder, std::string after,
                                          const Visit& visit) {
  for (std::size_t files_max = options_.first_batch;; files_max *= kBatchGrowth) {
    COPPICE_ASSIGN_OR_RETURN(const auto files, ReadBatch(folder, after, files_max));
    for (const std::string& file : files) {
      const std::optional<Name> name = Name::Parse(folder + file);
      if (name && !visit(*name)) return false;
    }
    if (files.size() < files_max) return true;
    after = files.back();
  }
}

StatusOr<bool> DirectoryTarget::Walk(const std::string& folder, const std::string& after,
                                     const Visit& visit) {
  const bool begins_inside = after.starts_with(folder);
  if (folder < after && !begins_inside) return true;
  if (std::ranges::count(folder, '/') == kObjectDepth) {
    return WalkChain(folder, begins_inside ? after.substr(folder.size()) : "", visit);
  }
  std::vector<std::string> folders;
  COPPICE_RETURN_IF_ERROR(Scan(
      folder, [&](std::string_view name) { folders.push_back(folder + std::string(name) + "/"); }));
  std::ranges::sort(folders);
  for (const std::string& below : folders) {
    COPPICE_ASSIGN_OR_RETURN(const bool more, Walk(below, after, visit));
    if (!more) return false;
  }
  return true;
}

Status DirectoryTarget::Delete(const Name& name) {
  const std::string path = root_ + name.ToString();
  const Status removed = disk_.Remove(path);
  disk_.Remove(FolderOfPath(path)).IgnoreError();  // succeeds once it is empty
  return removed.code() == StatusCode::kNotFound ? RequireRoot() : removed;
}

}  // namespace coppice::archive
