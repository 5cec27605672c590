#include "voter/membership/forced_file.h"

#include <fmt/format.h>

#include "common/base/checked_bytes.h"
#include "common/base/coding.h"
#include "common/io/disk/replace_file.h"
#include "common/process/data_dir/data_dir.h"

namespace coppice::voter {
namespace {

constexpr std::uint64_t kForcedMagic = 0x3163726f66434301;  // and the format's version
constexpr std::size_t kForcedBytesMax = 1U << 20;
constexpr std::uint8_t kFlagWasOn = 1;
constexpr std::uint8_t kInLog = 2;
// These follow the members' own fields, where older releases skip them.
constexpr std::uint32_t kBumpField = 100;
constexpr std::uint32_t kBumpedRevisionField = 101;

bool DecodeForced(std::string_view bytes, Forced& out) {
  const auto body = CheckedBody(kForcedMagic, bytes);
  if (!body) return false;
  WireReader in(*body);
  std::uint8_t bits = 0;
  std::uint64_t self = 0;
  std::string_view members;
  const bool whole = in.Fixed(bits) && in.Fixed(out.cluster_id) && in.Fixed(out.replaced_cluster) &&
                     in.Fixed(out.files_cluster) && in.Fixed(self) && in.Raw(in.left(), members);
  out.flag_was_on = (bits & kFlagWasOn) != 0;
  out.in_log = (bits & kInLog) != 0;
  out.self = NodeId(self);
  out.bump = static_cast<Revision>(VarintFieldOf(members, kBumpField));
  out.bumped_revision = static_cast<Revision>(VarintFieldOf(members, kBumpedRevisionField));
  return whole && replica::DecodeMembership(members, out.members);
}

}  // namespace

StatusOr<Forced> LoadForced(io::Disk& disk, const std::string& folder) {
  const std::string path = folder + "/forced";
  COPPICE_ASSIGN_OR_RETURN(const auto bytes,
                           io::ReadIfExists(disk, path, kForcedBytesMax, process::WrongDataDir));
  if (!bytes) return Forced();
  Forced forced;
  if (DecodeForced(*bytes, forced)) return forced;
  return MakeStatus(
      StatusCode::kDataLoss,
      fmt::format("{} is damaged; it holds the cluster ID chosen by --force-new-cluster. Restore "
                  "it from a copy, or replace the member",
                  path));
}

Status SaveForced(io::Disk& disk, const std::string& folder, const Forced& forced) {
  std::string body;
  body.push_back(
      static_cast<char>((forced.flag_was_on ? kFlagWasOn : 0) | (forced.in_log ? kInLog : 0)));
  PutLe(body, forced.cluster_id);
  PutLe(body, forced.replaced_cluster);
  PutLe(body, forced.files_cluster);
  PutLe(body, forced.self.value());
  body += replica::EncodeMembership(forced.members);
  if (!forced.in_log) {
    PutIntField(body, kBumpField, static_cast<std::uint64_t>(forced.bump));
    PutIntField(body, kBumpedRevisionField, static_cast<std::uint64_t>(forced.bumped_revision));
  }
  return io::ReplaceFile(disk, folder + "/forced", WithChecksum(kForcedMagic, body));
}

}  // namespace coppice::voter
