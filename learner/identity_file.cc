#include "learner/identity_file.h"

#include <fmt/format.h>

#include "common/base/checked_bytes.h"
#include "common/base/coding.h"
#include "common/io/disk/replace_file.h"
#include "common/process/data_dir/data_dir.h"

namespace coppice::learner {
namespace {

constexpr std::size_t kSize = 8 + 8 + 8 + 4;          // magic, id, cluster id, CRC32C of these
constexpr std::uint64_t kMagic = 0x31656c6f706f4301;  // and the format's version

}  // namespace

StatusOr<Identity> LoadIdentity(io::Disk& disk, const std::string& directory, NodeId fresh_id) {
  const std::string path = directory + "/identity";
  COPPICE_ASSIGN_OR_RETURN(const auto bytes,
                           io::ReadIfExists(disk, path, kSize + 1, process::WrongDataDir));
  if (!bytes) return Identity{fresh_id, 0};
  const auto body = CheckedBody(kMagic, *bytes);
  if (!body || bytes->size() != kSize) {
    return MakeStatus(StatusCode::kDataLoss,
                      fmt::format("{} is damaged, or not a learner's: remove the data directory to "
                                  "start this learner anew",
                                  path));
  }
  return Identity{NodeId(GetLe<std::uint64_t>(body->data())),
                  GetLe<std::uint64_t>(body->data() + 8)};
}

Status SaveIdentity(io::Disk& disk, const std::string& directory, const Identity& identity) {
  std::string body;
  PutLe(body, identity.id.value());
  PutLe(body, identity.cluster_id);
  return io::ReplaceFile(disk, directory + "/identity", WithChecksum(kMagic, body));
}

}  // namespace coppice::learner
