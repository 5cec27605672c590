#include "client/ctl/restore.h"

#include <fmt/format.h>

#include <memory>

#include "common/process/data_dir/data_dir.h"
#include "common/process/data_dir/restored.h"
#include "common/process/data_dir/store_place.h"
#include "common/process/data_dir/wal_link.h"

namespace coppice::ctl {
namespace {

Status Fill(const backup::EtcdReader& backup, const RestoreTarget& target,
            const backup::EtcdReader::FillOptions& options, const process::Storage& storage) {
  io::Disk& disk = *storage.disk;
  const std::string member = target.data_dir + "/member";
  COPPICE_RETURN_IF_ERROR(disk.CreateDirectories(member));
  // First, so that no voter starts on what is not complete.
  COPPICE_RETURN_IF_ERROR(process::Restored::Make(disk, member, backup.digest()));
  COPPICE_ASSIGN_OR_RETURN(process::StorePlace place, process::StorePlace::Load(disk, member));
  {
    COPPICE_ASSIGN_OR_RETURN(const auto engine, storage.open_engine(place.next_path()));
    COPPICE_RETURN_IF_ERROR(backup.Fill(*engine, options));
  }
  if (target.identity) {
    COPPICE_ASSIGN_OR_RETURN(const auto restored, process::Restored::Load(disk, member));
    process::Joined identity = *target.identity;
    identity.cluster_id = restored.ClusterId(identity.cluster_id);
    COPPICE_RETURN_IF_ERROR(process::SaveJoined(disk, member, identity));
  }
  if (!target.wal_dir.empty()) {
    COPPICE_RETURN_IF_ERROR(process::LinkWal(disk, target.data_dir, target.wal_dir));
  }
  return place.Move(disk, Index(backup::EtcdReader::kAppliedIndex));
}

void Clean(const std::string& data_dir, const std::string& member,
           const process::Storage& storage) {
  io::Disk& disk = *storage.disk;
  const auto place = process::StorePlace::Load(disk, member);
  if (place.ok()) (void)storage.remove_engine(place->next_path());
  for (const char* name :
       {"/wal", "/joined.new", "/joined", "/store.place.new", "/restored.new", "/restored"}) {
    (void)disk.Remove(member + name);
  }
  (void)disk.Remove(member);
  (void)disk.Remove(data_dir);
}

}  // namespace

Status RestoreVoter(const backup::EtcdReader& backup, const RestoreTarget& target,
                    const backup::EtcdReader::FillOptions& options,
                    const process::Storage& storage) {
  const std::string& data_dir = target.data_dir;
  const auto names = storage.disk->List(data_dir);
  if (!names.ok() && names.status().code() != StatusCode::kNotFound) return names.status();
  if (names.ok() && !names->empty()) {
    return MakeStatus(
        StatusCode::kFailedPrecondition,
        fmt::format("{} is not empty: set --data-dir to an empty or new directory", data_dir));
  }
  if (!target.wal_dir.empty() && process::HoldsWal(*storage.disk, target.wal_dir)) {
    return MakeStatus(
        StatusCode::kFailedPrecondition,
        fmt::format("{} already holds a log: set --wal-dir to an empty or new directory",
                    target.wal_dir));
  }
  Status status = Fill(backup, target, options, storage);
  if (!status.ok()) Clean(data_dir, data_dir + "/member", storage);
  return status;
}

}  // namespace coppice::ctl
