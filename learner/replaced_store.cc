#include "learner/replaced_store.h"

#include <cstddef>

#include "common/io/disk/replace_file.h"

namespace coppice::learner {
namespace {

constexpr std::uint64_t kSpareBytes = 256U << 20;  // for the new store's reserve and flushes
constexpr std::size_t kMetadataBytesMax = 4096;

}  // namespace

Status ReplacedStore::Prepare(std::uint64_t store_bytes) {
  io::Disk& disk = *storage_.disk;
  COPPICE_RETURN_IF_ERROR(Remove());
  COPPICE_ASSIGN_OR_RETURN(const std::uint64_t free, disk.FreeBytes(data_dir_));
  if (free < 2 * store_bytes + kSpareBytes) {
    return MakeStatus(StatusCode::kResourceExhausted, "the disk has too little free space");
  }
  COPPICE_RETURN_IF_ERROR(disk.CreateDirectories(path_));
  for (const char* const name : {"/identity", "/store.place", "/rules.floor"}) {
    const auto file = disk.Open(data_dir_ + name, io::Disk::Mode::kMustExist);
    if (file.status().code() == StatusCode::kNotFound) continue;
    COPPICE_RETURN_IF_ERROR(file.status());
    std::string bytes;
    COPPICE_RETURN_IF_ERROR((*file)->ReadAt(0, kMetadataBytesMax, bytes));
    COPPICE_RETURN_IF_ERROR(io::ReplaceFile(disk, path_ + name, bytes));
  }
  return OkStatus();
}

Status ReplacedStore::MoveIn(const std::string& store_path) {
  COPPICE_RETURN_IF_ERROR(
      storage_.disk->Rename(store_path, path_ + store_path.substr(data_dir_.size())));
  return storage_.disk->SyncDirectory(path_);
}

Status ReplacedStore::Remove() {
  if (!exists()) return OkStatus();
  io::Disk& disk = *storage_.disk;
  COPPICE_ASSIGN_OR_RETURN(const auto names, disk.List(path_));
  for (const std::string& name : names) {
    const bool is_store = name == "store" || name.starts_with("store-");
    const std::string path = path_ + "/" + name;
    COPPICE_RETURN_IF_ERROR(is_store ? storage_.remove_engine(path) : disk.Remove(path));
  }
  return disk.Remove(path_);
}

bool ReplacedStore::exists() const {
  return storage_.disk->List(path_).ok();
}

}  // namespace coppice::learner
