#include "voter/bootstrap/prepare_directories.h"

#include <fmt/format.h>

#include <filesystem>
#include <string>
#include <system_error>

#include "common/base/log.h"
#include "common/process/data_dir/data_dir.h"
#include "common/process/data_dir/wal_link.h"
#include "voter/membership/cluster.h"
#include "voter/membership/directories.h"
#include "voter/wal/recovery.h"

namespace coppice::voter {
namespace {

// Checks that the log in --wal-dir is the one that this data directory was used with.
Status CheckMovedWal(const VoterOptions& options, io::Disk& disk) {
  const std::string member = options.member_dir();
  COPPICE_ASSIGN_OR_RETURN(const auto expected, Directories::OwnerOf(disk, member));
  if (!expected) return OkStatus();  // The first release kept no such file for a single voter.
  COPPICE_ASSIGN_OR_RETURN(const wal::Owner found, wal::ReadOwner(disk, options.wal_dir));
  if (found == wal::Owner{expected->cluster_id, expected->voter.value()}) return OkStatus();
  return MakeStatus(StatusCode::kFailedPrecondition,
                    fmt::format("--wal-dir {} holds the log of member {:x} of cluster {:x}, but {} "
                                "belongs to member {:x} of cluster {:x}: correct --wal-dir",
                                options.wal_dir, found.node_id, found.cluster_id, options.data_dir,
                                expected->voter.value(), expected->cluster_id));
}

Status CheckNewWalDir(const VoterOptions& options, io::Disk& disk) {
  const std::string current = options.data_dir + "/member/wal";
  const bool at_current = process::HoldsWal(disk, current);
  const bool at_new = process::HoldsWal(disk, options.wal_dir);
  COPPICE_ASSIGN_OR_RETURN(const bool needed, process::NeedsWal(disk, options.data_dir));
  std::string problem;
  if (at_current && at_new) {
    problem = fmt::format(
        "holds a log, and so does {}, which this voter used last. Starting from an outdated copy "
        "would lose writes: correct --wal-dir, or move the *.wal files of one copy away",
        current);
  } else if (at_current) {
    problem = fmt::format(
        "holds no log; this voter's log is in {0}. Drop --wal-dir, or move {0}/*.wal there while "
        "the voter is stopped",
        current);
  } else if (needed && !at_new) {
    problem =
        "holds no log, but this voter has run before: mount the WAL disk or put the log back. If "
        "the log is lost, replace the member (`member remove`, then `member add`)";
  } else if (!needed && at_new) {
    problem = fmt::format(
        "already holds a log, but no voter has run in {}: mount the data disk or correct "
        "--data-dir. For a new, restored or migrated member, use an empty --wal-dir",
        options.data_dir);
  } else {
    return at_new ? CheckMovedWal(options, disk) : OkStatus();
  }
  return MakeStatus(StatusCode::kFailedPrecondition,
                    fmt::format("--wal-dir {} {}", options.wal_dir, problem));
}

// The data is kept, because it may be the best copy left if the other voters are lost meanwhile.
Status SetOutdatedAside(const VoterOptions& options, io::Disk& disk) {
  const std::string member = options.member_dir();
  const std::string aside = member + ".outdated";
  const auto refuse = [&](const std::string& reason) {
    return MakeStatus(
        StatusCode::kFailedPrecondition,
        fmt::format("{} is outdated, and --rejoin cannot set it aside: {}", member, reason));
  };
  std::error_code ignored;
  if (std::filesystem::is_symlink(member + "/wal", ignored)) {
    return refuse("its log is in a separate --wal-dir. Empty both directories");
  }
  if (disk.List(aside).ok()) return refuse(fmt::format("remove the earlier {}", aside));
  COPPICE_ASSIGN_OR_RETURN(const auto lock, disk.Lock(member + "/lock"));
  if (const Status moved = disk.Rename(member, aside); !moved.ok()) {
    return refuse(std::string(MessageOf(moved)));
  }
  COPPICE_LOG(kWarn, "moved the outdated data to {}: remove it once this voter has rejoined",
              aside);
  return disk.SyncDirectory(options.data_dir);
}

}  // namespace

Status PrepareDirectories(const VoterOptions& options, io::Disk& disk) {
  if (options.data_dir_is_default) {
    COPPICE_RETURN_IF_ERROR(process::CheckDefaultDirectory(disk, options.flags.name));
  }
  COPPICE_RETURN_IF_ERROR(process::CheckNotForeignToVoter(disk, options.data_dir));
  if (disk.List(options.data_dir + "/member/snap").ok()) {
    COPPICE_LOG(kWarn,
                "ignoring {}/member/snap, which etcd created: make sure that etcd is no longer "
                "started on this data directory, then remove member/snap",
                options.data_dir);
  }
  if (LeavesOutdatedDirectory(options, disk))
    COPPICE_RETURN_IF_ERROR(SetOutdatedAside(options, disk));
  process::WarnIfAccessibleToOthers(options.data_dir);
  if (options.wal_dir.empty()) return OkStatus();
  process::WarnIfAccessibleToOthers(options.wal_dir);
  if (process::WalIsAt(options.data_dir, options.wal_dir)) return OkStatus();
  COPPICE_RETURN_IF_ERROR(CheckNewWalDir(options, disk));
  return process::LinkWal(disk, options.data_dir, options.wal_dir);
}

}  // namespace coppice::voter
