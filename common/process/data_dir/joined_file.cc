#include "common/process/data_dir/joined_file.h"

#include <fmt/format.h>

#include "common/base/coding.h"
#include "common/base/crc32c.h"
#include "common/io/disk/replace_file.h"
#include "common/process/data_dir/data_dir.h"

namespace coppice::process {
namespace {

constexpr std::uint64_t kJoinedMagic = 0x3165696f6a434301;  // and the format's version
constexpr std::size_t kJoinedBytesMax = 1U << 20;

bool DecodeJoined(std::string_view bytes, Joined& out) {
  if (bytes.size() < sizeof(std::uint32_t)) return false;
  const std::string_view summed = bytes.substr(0, bytes.size() - sizeof(std::uint32_t));
  if (GetLe<std::uint32_t>(bytes.data() + summed.size()) != Crc32c(0, summed)) return false;
  WireReader in(summed);
  std::uint64_t magic = 0;
  std::uint64_t self = 0;
  std::string_view members;
  const bool whole = in.Fixed(magic) && magic == kJoinedMagic && in.Fixed(out.directory) &&
                     in.Fixed(out.cluster_id) && in.Fixed(self) && in.Raw(in.left(), members);
  out.self = NodeId(self);
  return whole && replica::DecodeMembership(members, out.members);
}

}  // namespace

StatusOr<std::optional<Joined>> LoadJoined(io::Disk& disk, const std::string& folder) {
  const std::string path = folder + "/joined";
  const auto file = disk.Open(path, io::Disk::Mode::kMustExist);
  if (file.status().code() == StatusCode::kNotFound) return std::optional<Joined>();
  if (!file.ok()) return WrongDataDir(file.status());
  std::string bytes;
  COPPICE_RETURN_IF_ERROR((*file)->ReadAt(0, kJoinedBytesMax, bytes));
  Joined joined;
  if (DecodeJoined(bytes, joined)) return std::optional<Joined>(std::move(joined));
  return MakeStatus(StatusCode::kDataLoss,
                    fmt::format("{} is damaged; it holds this voter's member and cluster IDs. "
                                "Restore it from a copy, or replace the member",
                                path));
}

Status SaveJoined(io::Disk& disk, const std::string& folder, const Joined& joined) {
  std::string bytes;
  PutLe(bytes, kJoinedMagic);
  PutLe(bytes, joined.directory);
  PutLe(bytes, joined.cluster_id);
  PutLe(bytes, joined.self.value());
  bytes += replica::EncodeMembership(joined.members);
  PutLe(bytes, Crc32c(0, bytes));
  return io::ReplaceFile(disk, folder + "/joined", bytes);
}

}  // namespace coppice::process
