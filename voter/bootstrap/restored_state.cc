#include "voter/bootstrap/restored_state.h"

#include <fmt/format.h>

#include <cstdint>
#include <string_view>

#include "common/auth/rows.h"
#include "common/base/checked_bytes.h"
#include "common/base/crc32c.h"
#include "common/io/disk/replace_file.h"
#include "common/mvcc/meta.h"
#include "common/mvcc/store.h"
#include "common/process/data_dir/data_dir.h"
#include "common/process/data_dir/restored.h"
#include "common/process/data_dir/store_place.h"

namespace coppice::voter {
namespace {

constexpr std::uint64_t kRestoredStateMagic = 0x3174617453524301;  // includes the format's version
constexpr std::size_t kRestoredStateBytesMax = 256;

StatusOr<io::RestoredState> SummarizeRestored(const mvcc::KvEngine& engine, std::uint64_t backup) {
  const auto scan = [&engine](std::string_view prefix, const auth::RowVisitor& visit) {
    return engine.Scan(mvcc::KvEngine::Family::kMeta, prefix, "",
                       [&](std::string_view key, std::string_view value) {
                         if (!key.starts_with(prefix)) return false;
                         visit(key, value);
                         return true;
                       });
  };
  mvcc::AppliedMark mark;
  std::uint32_t checksum = 0;
  COPPICE_RETURN_IF_ERROR(scan("", [&](std::string_view key, std::string_view value) {
    if (key == mvcc::kMetaApplied) mvcc::DecodeApplied(value, mark);
    checksum = Crc32c(Crc32c(checksum, key), value);
  }));
  COPPICE_ASSIGN_OR_RETURN(const auth::RulesPtr rules, auth::LoadRules(scan));
  return io::RestoredState{backup, mark.revision, rules->enabled, checksum};
}

}  // namespace

Status RecordRestoredState(const process::Storage& storage, const std::string& data_dir) {
  io::Disk& disk = *storage.disk;
  const std::string member = data_dir + "/member";
  const auto restored = process::Restored::Load(disk, member);
  // The start goes on to explain a directory that cannot be read.
  if (!restored.ok() || !restored->awaits_start()) return OkStatus();
  COPPICE_RETURN_IF_ERROR(process::CheckVoterDirectory(disk, data_dir));
  COPPICE_ASSIGN_OR_RETURN(const auto lock, disk.Lock(member + "/lock"));
  COPPICE_ASSIGN_OR_RETURN(const auto place, process::StorePlace::Load(disk, member));
  COPPICE_ASSIGN_OR_RETURN(const auto engine, storage.open_engine(place.path()));
  COPPICE_ASSIGN_OR_RETURN(const auto state, SummarizeRestored(*engine, restored->digest()));
  return io::ReplaceFile(disk, member + "/restored.state",
                         WithChecksum(kRestoredStateMagic, io::EncodeRestoredState(state)));
}

StatusOr<io::RestoredState> LoadRestoredState(io::Disk& disk, const std::string& member) {
  const std::string path = member + "/restored.state";
  COPPICE_ASSIGN_OR_RETURN(const auto bytes, io::ReadIfExists(disk, path, kRestoredStateBytesMax));
  if (!bytes) return io::RestoredState();
  if (const auto body = CheckedBody(kRestoredStateMagic, *bytes)) {
    const auto state = io::DecodeRestoredState(*body);
    if (*body == io::EncodeRestoredState(state)) return state;
  }
  return MakeStatus(StatusCode::kDataLoss,
                    fmt::format("{} is corrupt: copy it from another voter of this cluster", path));
}

}  // namespace coppice::voter
