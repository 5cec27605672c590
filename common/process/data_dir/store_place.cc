#include "common/process/data_dir/store_place.h"

#include <fmt/format.h>

#include "common/base/checked_bytes.h"
#include "common/base/coding.h"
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
  COPPICE_ASSIGN_OR_RETURN(const auto bytes, io::ReadIfExists(disk, path, kSize + 1));
  if (!bytes) return place;
  const auto body = CheckedBody(kMagic, *bytes);
  if (!body || bytes->size() != kSize) {
    return MakeStatus(
        StatusCode::kDataLoss,
        fmt::format("{} is damaged: it says which of the directories {}/store* has the "
                    "data. Restore it",
                    path, parent));
  }
  place.number_ = GetLe<std::uint64_t>(body->data());
  place.taken_at_ = Index(GetLe<std::uint64_t>(body->data() + 8));
  return place;
}

Status StorePlace::Move(io::Disk& disk, Index taken_at) {
  std::string body;
  PutLe(body, number_ + 1);
  PutLe(body, taken_at.value());
  COPPICE_RETURN_IF_ERROR(
      io::ReplaceFile(disk, parent_ + "/store.place", WithChecksum(kMagic, body)));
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
