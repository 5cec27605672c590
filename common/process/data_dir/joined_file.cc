#include "common/process/data_dir/joined_file.h"

#include <fmt/format.h>

#include "common/base/checked_bytes.h"
#include "common/base/coding.h"
#include "common/io/disk/replace_file.h"
#include "common/process/data_dir/data_dir.h"

namespace coppice::process {
namespace {

constexpr std::uint64_t kJoinedMagic = 0x3165696f6a434301;  // and the format's version
constexpr std::size_t kJoinedBytesMax = 1U << 20;

bool DecodeJoined(std::string_view bytes, Joined& out) {
  const auto body = CheckedBody(kJoinedMagic, bytes);
  if (!body) return false;
  WireReader in(*body);
  std::uint64_t self = 0;
  std::string_view members;
  const bool whole = in.Fixed(out.directory) && in.Fixed(out.cluster_id) && in.Fixed(self) &&
                     in.Raw(in.left(), members);
  out.self = NodeId(self);
  return whole && replica::DecodeMembership(members, out.members);
}

}  // namespace

StatusOr<std::optional<Joined>> LoadJoined(io::Disk& disk, const std::string& folder) {
  const std::string path = folder + "/joined";
  COPPICE_ASSIGN_OR_RETURN(const auto bytes,
                           io::ReadIfExists(disk, path, kJoinedBytesMax, WrongDataDir));
  if (!bytes) return std::optional<Joined>();
  Joined joined;
  if (DecodeJoined(*bytes, joined)) return std::optional<Joined>(std::move(joined));
  return MakeStatus(StatusCode::kDataLoss,
                    fmt::format("{} is damaged; it holds this voter's member and cluster IDs. "
                                "Restore it from a copy, or replace the member",
                                path));
}

Status SaveJoined(io::Disk& disk, const std::string& folder, const Joined& joined) {
  std::string body;
  PutLe(body, joined.directory);
  PutLe(body, joined.cluster_id);
  PutLe(body, joined.self.value());
  body += replica::EncodeMembership(joined.members);
  return io::ReplaceFile(disk, folder + "/joined", WithChecksum(kJoinedMagic, body));
}

}  // namespace coppice::process
