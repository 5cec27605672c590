#include "common/archive/targets/directory.h"

#include <algorithm>
#include <vector>

#include "common/io/disk/replace_file.h"

namespace coppice::archive {
namespace {

constexpr std::ptrdiff_t kObjectDepth = 3;  // KIND/LEARNER/CHAIN/

std::string FolderOfPath(const std::string& path) {
  return path.substr(0, path.rfind('/'));
}

}  // namespace

Status DirectoryTarget::RequireRoot() const {
  const Status listed = disk_.List(root_.substr(0, root_.size() - 1)).status();
  if (listed.code() != StatusCode::kNotFound) return listed;
  return MakeStatus(StatusCode::kUnavailable, "the directory " + root_ + " does not exist");
}

bool DirectoryTarget::IsFile(const std::string& path) const {
  const auto file = disk_.Open(path, io::Disk::Mode::kMustExist);
  std::string byte;
  return file.ok() && (*file)->ReadAt(0, 1, byte).ok();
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
  COPPICE_ASSIGN_OR_RETURN(const auto file,
                           disk_.Open(root_ + name.ToString(), io::Disk::Mode::kMustExist));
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

StatusOr<bool> DirectoryTarget::Walk(const std::string& folder, const std::string& after,
                                     const Visit& visit) {
  const std::string path = FolderOfPath(root_ + folder);
  StatusOr<std::vector<std::string>> names = disk_.List(path);
  if (!names.ok()) {
    // Other programs may leave files where we have folders.
    const bool absent = names.status().code() == StatusCode::kNotFound;
    if (absent || (names.status().code() == StatusCode::kInternal && IsFile(path))) return true;
    return names.status();
  }
  const bool has_objects = std::ranges::count(folder, '/') == kObjectDepth;
  for (std::string& name : *names) name.insert(0, folder).append(has_objects ? "" : "/");
  std::ranges::sort(*names);
  for (const std::string& name : *names) {
    if (!has_objects) {
      if (name < after && !after.starts_with(name)) continue;
      COPPICE_ASSIGN_OR_RETURN(const bool more, Walk(name, after, visit));
      if (!more) return false;
    } else if (name > after) {
      if (const std::optional<Name> parsed = Name::Parse(name); parsed && !visit(*parsed)) {
        return false;
      }
    }
  }
  return true;
}

Status DirectoryTarget::Delete(const Name& name) {
  const std::string path = root_ + name.ToString();
  const Status removed = disk_.Remove(path);
  disk_.Remove(FolderOfPath(path)).IgnoreError();  // succeeds once it is empty
  return removed.code() == StatusCode::kNotFound ? OkStatus() : removed;
}

}  // namespace coppice::archive
