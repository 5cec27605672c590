#include "common/process/data_dir/restored.h"

#include <fmt/format.h>

#include "common/base/coding.h"
#include "common/base/crc32c.h"
#include "common/io/disk/replace_file.h"
#include "common/process/data_dir/data_dir.h"

namespace coppice::process {
namespace {

constexpr std::size_t kRestoredBytes = 8 + 8 + 1 + 4;         // magic, digest, awaits_start, CRC32C
constexpr std::size_t kRestoredSummed = kRestoredBytes - 4;   // what the CRC32C is of
constexpr std::uint64_t kRestoredMagic = 0x3165726f74734301;  // and the format's version

std::string FileIn(const std::string& member) {
  return member + "/restored";
}

}  // namespace

StatusOr<Restored> Restored::Load(io::Disk& disk, const std::string& member) {
  Restored restored;
  restored.member_ = member;
  const auto file = disk.Open(FileIn(member), io::Disk::Mode::kMustExist);
  if (file.status().code() == StatusCode::kNotFound) return restored;
  if (!file.ok()) return WrongDataDir(file.status());
  std::string bytes;
  COPPICE_RETURN_IF_ERROR((*file)->ReadAt(0, kRestoredBytes + 1, bytes));
  if (bytes.size() != kRestoredBytes || GetLe<std::uint64_t>(bytes.data()) != kRestoredMagic ||
      GetLe<std::uint32_t>(bytes.data() + kRestoredSummed) !=
          Crc32c(0, {bytes.data(), kRestoredSummed})) {
    return MakeStatus(StatusCode::kDataLoss,
                      fmt::format("{} is damaged: it says which cluster this directory belongs to. "
                                  "Copy it from another voter of the same cluster",
                                  FileIn(member)));
  }
  restored.digest_ = GetLe<std::uint64_t>(bytes.data() + 8);
  restored.awaits_start_ = bytes[16] != 0;
  return restored;
}

Status Restored::Make(io::Disk& disk, const std::string& member, std::uint64_t digest) {
  return Save(disk, member, digest, true);
}

Status Restored::Start(io::Disk& disk) {
  if (!awaits_start_) return OkStatus();
  awaits_start_ = false;
  return Save(disk, member_, digest_, false);
}

Status Restored::Save(io::Disk& disk, const std::string& member, std::uint64_t digest,
                      bool awaits_start) {
  std::string bytes;
  PutLe(bytes, kRestoredMagic);
  PutLe(bytes, digest);
  bytes.push_back(awaits_start ? 1 : 0);
  PutLe(bytes, Crc32c(0, bytes));
  return io::ReplaceFile(disk, FileIn(member), bytes);
}

}  // namespace coppice::process
