#include "common/io/disk/replace_file.h"

#include <memory>

namespace coppice::io {

Status ReplaceFile(Disk& disk, const std::string& path, std::string_view bytes) {
  const std::string next = path + ".new";
  COPPICE_ASSIGN_OR_RETURN(const auto file, disk.Open(next, Disk::Mode::kCreate));
  COPPICE_RETURN_IF_ERROR(file->Truncate(0));  // what a call that was cut short left
  COPPICE_RETURN_IF_ERROR(file->WriteAt(0, bytes));
  COPPICE_RETURN_IF_ERROR(file->Sync());
  COPPICE_RETURN_IF_ERROR(disk.Rename(next, path));
  const Status synced = disk.SyncDirectory(path.substr(0, path.rfind('/')));
  return synced.ok() ? synced : MakeStatus(StatusCode::kInternal, MessageOf(synced));
}

StatusOr<std::optional<std::string>> ReadIfExists(Disk& disk, const std::string& path,
                                                  std::size_t bytes_max,
                                                  Status (*explain_open)(const Status&)) {
  const auto file = disk.Open(path, Disk::Mode::kMustExist);
  if (file.status().code() == StatusCode::kNotFound) return std::optional<std::string>();
  if (!file.ok()) return explain_open != nullptr ? explain_open(file.status()) : file.status();
  std::string bytes;
  COPPICE_RETURN_IF_ERROR((*file)->ReadAt(0, bytes_max, bytes));
  return std::optional(std::move(bytes));
}

}  // namespace coppice::io
