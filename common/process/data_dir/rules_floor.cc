#include "common/process/data_dir/rules_floor.h"

#include <algorithm>
#include <charconv>
#include <string_view>
#include <vector>

#include "common/base/checked_bytes.h"
#include "common/base/coding.h"
#include "common/base/log.h"
#include "common/io/disk/replace_file.h"
#include "common/process/data_dir/store_place.h"

namespace coppice::process {
namespace {

constexpr std::uint64_t kRulesFloorMagic = 0x31726f6c46524301;  // includes the format's version
constexpr std::size_t kRulesFloorBytesMax = 256;

// RocksDB writes a file OPTIONS-N with a higher N whenever any program opens a store for writing.
// Returns the highest N, or 0 for a store that has none.
StatusOr<std::uint64_t> LatestOpening(io::Disk& disk, const std::string& store) {
  constexpr std::string_view kPrefix = "OPTIONS-";
  const StatusOr<std::vector<std::string>> names = disk.List(store);
  std::uint64_t latest = 0;
  if (names.status().code() == StatusCode::kNotFound) return latest;
  COPPICE_RETURN_IF_ERROR(names.status());
  for (const std::string& name : *names) {
    if (!name.starts_with(kPrefix)) continue;
    std::uint64_t number = 0;
    const char* const end = name.data() + name.size();
    if (std::from_chars(name.data() + kPrefix.size(), end, number).ptr != end) continue;
    latest = std::max(latest, number);
  }
  return latest;
}

// Takes one sync and no new block. A torn write fails the checksum, which voids the floor.
Status OverwriteFloor(io::Disk& disk, const std::string& path, std::string_view bytes) {
  const auto file = disk.Open(path, io::Disk::Mode::kMustExist);
  if (!file.ok() || (*file)->Size().value_or(0) != bytes.size()) {
    return io::ReplaceFile(disk, path, bytes);
  }
  COPPICE_RETURN_IF_ERROR((*file)->WriteAt(0, bytes));
  return (*file)->Sync();
}

}  // namespace

StatusOr<std::string> StoreOpening(io::Disk& disk, const std::string& folder) {
  COPPICE_ASSIGN_OR_RETURN(const StorePlace place, StorePlace::Load(disk, folder));
  COPPICE_ASSIGN_OR_RETURN(const std::uint64_t opening, LatestOpening(disk, place.path()));
  std::string bytes;
  PutLe(bytes, opening);
  bytes.append(place.path().substr(folder.size() + 1));
  return bytes;
}

void RulesFloor::AfterOpen() {
  if (recovered_ != kUnknown) Refresh(recovered_);
}

void RulesFloor::Refresh(Index floor) {
  if (const Status saved = Save(floor); !saved.ok()) {
    COPPICE_LOG(kWarn, "cannot write rules.floor: {}; the next start may need a quorum to serve",
                MessageOf(saved));
  }
}

Status RulesFloor::Save(Index floor) {
  COPPICE_ASSIGN_OR_RETURN(const std::string bytes, Encode(floor));
  const std::string path = folder_ + "/rules.floor";
  Status status = OverwriteFloor(disk_, path, bytes);
  if (status.code() != StatusCode::kResourceExhausted) return status;
  // The file is new, or the file system copies on write.
  Status removed = disk_.Remove(path);
  if (removed.ok()) {
    COPPICE_LOG(kWarn, "cannot write rules.floor: {}; the next start may need a quorum to serve",
                MessageOf(status));
  } else if (removed.code() != StatusCode::kNotFound) {
    return removed;
  }
  return disk_.SyncDirectory(folder_);
}

StatusOr<std::string> RulesFloor::Encode(Index floor) const {
  COPPICE_ASSIGN_OR_RETURN(const std::string opening, StoreOpening(disk_, folder_));
  std::string body;
  PutLe(body, floor.value());
  return WithChecksum(kRulesFloorMagic, body + opening);
}

// The file is valid if it is what Save would write now.
Index RulesFloor::Load() const {
  const auto file = disk_.Open(folder_ + "/rules.floor", io::Disk::Mode::kMustExist);
  std::string bytes;
  if (!file.ok() || !(*file)->ReadAt(0, kRulesFloorBytesMax, bytes).ok()) return kUnknown;
  if (bytes.size() < 2 * sizeof(std::uint64_t)) return kUnknown;
  const Index floor(GetLe<std::uint64_t>(bytes.data() + sizeof(kRulesFloorMagic)));
  const StatusOr<std::string> expected = Encode(floor);
  return expected.ok() && *expected == bytes ? floor : kUnknown;
}

}  // namespace coppice::process
