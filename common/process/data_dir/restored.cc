#include "common/process/data_dir/restored.h"

#include <fmt/format.h>

#include "common/base/checked_bytes.h"
#include "common/base/coding.h"
#include "common/io/disk/replace_file.h"
#include "common/process/data_dir/data_dir.h"

namespace coppice::process {
namespace {

constexpr std::size_t kRestoredBytes = 8 + 8 + 1 + 4;         // magic, digest, awaits_start, CRC32C
constexpr std::uint64_t kRestoredMagic = 0x3165726f74734301;  // and the format's version

std::string FileIn(const std::string& member) {
  return member + "/restored";
}

}  // namespace

StatusOr<Restored> Restored::Load(io::Disk& disk, const std::string& member) {
  Restored restored;
  restored.member_ = member;
  COPPICE_ASSIGN_OR_RETURN(
      const auto bytes, io::ReadIfExists(disk, FileIn(member), kRestoredBytes + 1, WrongDataDir));
  if (!bytes) return restored;
  const auto body = CheckedBody(kRestoredMagic, *bytes);
  if (!body || bytes->size() != kRestoredBytes) {
    return MakeStatus(StatusCode::kDataLoss,
                      fmt::format("{} is damaged: it says which cluster this directory belongs to. "
                                  "Copy it from another voter of the same cluster",
                                  FileIn(member)));
  }
  restored.digest_ = GetLe<std::uint64_t>(body->data());
  restored.awaits_start_ = (*body)[8] != 0;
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
  std::string body;
  PutLe(body, digest);
  body.push_back(awaits_start ? 1 : 0);
  return io::ReplaceFile(disk, FileIn(member), WithChecksum(kRestoredMagic, body));
}

}  // namespace coppice::process
