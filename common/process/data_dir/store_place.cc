#include "common/process/data_dir/store_place.h"

#include <fmt/format.h>

#include "common/base/coding.h"
#include "common/base/crc32c.h"
#include "common/base/log.h"
#include "common/io/disk/replace_file.h"

namespace coppice::process {
namespace {

constexpr std::size_t kSize = 8 + 8 + 8 + 4;          // magic, number, index, CRC32C of these
constexpr std::uint64_t kMagic = 0x3165746f74534301;  // and the format's version

}  // namespace

std::string StorePlace::PathOf(std::uint64_t number) const {
  return number == 0 ? parent_ + "/store" : fmt::format("{}/store-{}", parent_, number);
}

StatusOr<StorePlace> StorePlace::Load(io::Disk& disk, const std::string& parent) {
  StorePlace place;
  place.parent_ = parent;
  const std::string path = parent + "/store.place";
  const auto file = disk.Open(path, io::Disk::Mode::kMustExist);
  if (file.status().code() == StatusCode::kNotFound) return place;
  COPPICE_RETURN_IF_ERROR(file.status());
  std::string bytes;
  COPPICE_RETURN_IF_ERROR((*file)->ReadAt(0, kSize + 1, bytes));
  if (bytes.size() != kSize || GetLe<std::uint64_t>(bytes.data()) != kMagic ||
      GetLe<std::uint32_t>(bytes.data() + 24) != Crc32c(0, {bytes.data(), 24})) {
    return MakeStatus(
        StatusCode::kDataLoss,
        fmt::format("{} is damaged: it says which of the directories {}/store* has the "
                    "data. Restore it",
                    path, parent));
  }
  place.number_ = GetLe<std::uint64_t>(bytes.data() + 8);
  place.taken_at_ = Index(GetLe<std::uint64_t>(bytes.data() + 16));
  return place;
}

Status StorePlace::Move(io::Disk& disk, Index taken_at) {
  std::string bytes;
  PutLe(bytes, kMagic);
  PutLe(bytes, number_ + 1);
  PutLe(bytes, taken_at.value());
  PutLe(bytes, Crc32c(0, bytes));
  COPPICE_RETURN_IF_ERROR(io::ReplaceFile(disk, parent_ + "/store.place", bytes));
  ++number_;
  taken_at_ = taken_at;
  return OkStatus();
}

Status RemoveOtherStores(const Storage& storage, const StorePlace& place) {
  const std::string old = place.old_path();
  if (const Status removed = old.empty() ? OkStatus() : storage.remove_engine(old); !removed.ok()) {
    COPPICE_LOG(kWarn, "cannot remove the obsolete store {}: {}", old, MessageOf(removed));
  }
  return storage.remove_engine(place.next_path());
}

}  // namespace coppice::process
