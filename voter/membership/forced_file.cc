#include "voter/membership/forced_file.h"

#include <fmt/format.h>

#include "common/base/coding.h"
#include "common/base/crc32c.h"
#include "common/io/disk/replace_file.h"
#include "common/process/data_dir/data_dir.h"

namespace coppice::voter {
namespace {

constexpr std::uint64_t kForcedMagic = 0x3163726f66434301;  // and the format's version
constexpr std::size_t kForcedBytesMax = 1U << 20;
constexpr std::uint8_t kFlagWasOn = 1;
constexpr std::uint8_t kInLog = 2;

bool DecodeForced(std::string_view bytes, Forced& out) {
  if (bytes.size() < sizeof(std::uint32_t)) return false;
  const std::string_view summed = bytes.substr(0, bytes.size() - sizeof(std::uint32_t));
  if (GetLe<std::uint32_t>(bytes.data() + summed.size()) != Crc32c(0, summed)) return false;
  WireReader in(summed);
  std::uint64_t magic = 0;
  std::uint8_t bits = 0;
  std::uint64_t self = 0;
  std::string_view members;
  const bool whole = in.Fixed(magic) && magic == kForcedMagic && in.Fixed(bits) &&
                     in.Fixed(out.cluster_id) && in.Fixed(out.replaced_cluster) &&
                     in.Fixed(out.files_cluster) && in.Fixed(self) && in.Raw(in.left(), members);
  out.flag_was_on = (bits & kFlagWasOn) != 0;
  out.in_log = (bits & kInLog) != 0;
  out.self = NodeId(self);
  return whole && replica::DecodeMembership(members, out.members);
}

}  // namespace

StatusOr<Forced> LoadForced(io::Disk& disk, const std::string& folder) {
  const std::string path = folder + "/forced";
  const auto file = disk.Open(path, io::Disk::Mode::kMustExist);
  if (file.status().code() == StatusCode::kNotFound) return Forced();
  if (!file.ok()) return process::WrongDataDir(file.status());
  std::string bytes;
  COPPICE_RETURN_IF_ERROR((*file)->ReadAt(0, kForcedBytesMax, bytes));
  Forced forced;
  if (DecodeForced(bytes, forced)) return forced;
  return MakeStatus(
      StatusCode::kDataLoss,
      fmt::format("{} is damaged; it holds the cluster ID chosen by --force-new-cluster. Restore "
                  "it from a copy, or replace the member",
                  path));
}

Status SaveForced(io::Disk& disk, const std::string& folder, const Forced& forced) {
  std::string bytes;
  PutLe(bytes, kForcedMagic);
  bytes.push_back(
      static_cast<char>((forced.flag_was_on ? kFlagWasOn : 0) | (forced.in_log ? kInLog : 0)));
  PutLe(bytes, forced.cluster_id);
  PutLe(bytes, forced.replaced_cluster);
  PutLe(bytes, forced.files_cluster);
  PutLe(bytes, forced.self.value());
  bytes += replica::EncodeMembership(forced.members);
  PutLe(bytes, Crc32c(0, bytes));
  return io::ReplaceFile(disk, folder + "/forced", bytes);
}

}  // namespace coppice::voter
