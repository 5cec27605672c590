#include "learner/kept_stores.h"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>
#include <cstddef>

#include "common/base/log.h"
#include "common/io/disk/replace_file.h"
#include "common/mvcc/reserve.h"
#include "common/process/data_dir/store_place.h"

namespace coppice::learner {
namespace {

constexpr std::size_t kMetadataBytesMax = 4096;

StatusOr<bool> ContainsStore(io::Disk& disk, const std::string& directory) {
  const auto names = disk.List(directory);
  if (names.status().code() == StatusCode::kNotFound) return false;
  COPPICE_RETURN_IF_ERROR(names.status());
  return std::ranges::any_of(*names, [](const std::string& name) {
    return name == "store" || name.starts_with("store-");
  });
}

}  // namespace

Status KeptStores::Keep(const Identity& identity, std::string_view what) const {
  io::Disk& disk = *storage_.disk;
  COPPICE_ASSIGN_OR_RETURN(const auto place, process::StorePlace::Load(disk, data_dir_));
  const std::string store = place.path();
  // Only a store that is written to needs its reserved space.
  (void)disk.Remove(fmt::format("{}/{}", store, mvcc::kReserveFile));
  COPPICE_RETURN_IF_ERROR(disk.CreateDirectories(staging_));
  for (const char* const name : {"/store.place", "/rules.floor", "/served.mark"}) {
    COPPICE_RETURN_IF_ERROR(CopyToStaging(name));
  }
  COPPICE_RETURN_IF_ERROR(SaveIdentity(disk, staging_, identity));
  COPPICE_RETURN_IF_ERROR(disk.Rename(store, staging_ + store.substr(data_dir_.size())));
  return Publish(what);
}

Status KeptStores::CopyToStaging(const std::string& name) const {
  io::Disk& disk = *storage_.disk;
  const auto file = disk.Open(data_dir_ + name, io::Disk::Mode::kMustExist);
  if (file.status().code() == StatusCode::kNotFound) {
    const Status removed = disk.Remove(staging_ + name);  // an earlier attempt's copy
    return removed.code() == StatusCode::kNotFound ? OkStatus() : removed;
  }
  COPPICE_RETURN_IF_ERROR(file.status());
  std::string bytes;
  COPPICE_RETURN_IF_ERROR((*file)->ReadAt(0, kMetadataBytesMax, bytes));
  return io::ReplaceFile(disk, staging_ + name, bytes);
}

Status KeptStores::Publish(std::string_view what) const {
  io::Disk& disk = *storage_.disk;
  COPPICE_RETURN_IF_ERROR(disk.SyncDirectory(staging_));
  COPPICE_RETURN_IF_ERROR(disk.SyncDirectory(data_dir_));
  COPPICE_RETURN_IF_ERROR(Discard());
  COPPICE_ASSIGN_OR_RETURN(const auto numbers, Numbers());
  const std::string path = fmt::format("{}/{}", root_, numbers.empty() ? 1 : numbers.back() + 1);
  COPPICE_RETURN_IF_ERROR(disk.Rename(staging_, path));
  COPPICE_LOG(kWarn, "{} {}; delete it when you no longer need it", what, path);
  return disk.SyncDirectory(root_);
}

Status KeptStores::Discard() const {
  COPPICE_ASSIGN_OR_RETURN(auto place, process::StorePlace::Load(*storage_.disk, data_dir_));
  COPPICE_RETURN_IF_ERROR(process::RemoveOtherStores(storage_, place));
  return place.Move(*storage_.disk, Index(0));
}

StatusOr<bool> KeptStores::Recover() const {
  COPPICE_ASSIGN_OR_RETURN(const bool interrupted, ContainsStore(*storage_.disk, staging_));
  if (interrupted) COPPICE_RETURN_IF_ERROR(Publish(kOldCluster));
  return interrupted;
}

StatusOr<std::vector<std::uint64_t>> KeptStores::Numbers() const {
  COPPICE_ASSIGN_OR_RETURN(const auto names, storage_.disk->List(root_));
  std::vector<std::uint64_t> numbers;
  for (const std::string& name : names) {
    std::uint64_t number = 0;
    std::from_chars(name.data(), name.data() + name.size(), number);
    if (name == std::to_string(number)) numbers.push_back(number);
  }
  std::ranges::sort(numbers);
  return numbers;
}

std::vector<std::string> KeptStores::List() const {
  std::vector<std::string> paths = {data_dir_ + "/replaced"};
  for (const std::uint64_t number : Numbers().value_or(std::vector<std::uint64_t>())) {
    paths.push_back(fmt::format("{}/{}", root_, number));
  }
  std::erase_if(paths, [this](const std::string& path) {
    return !ContainsStore(*storage_.disk, path).value_or(false);
  });
  return paths;
}

}  // namespace coppice::learner
