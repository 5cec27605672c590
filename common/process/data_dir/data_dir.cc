#include "common/process/data_dir/data_dir.h"

#include <fmt/format.h>
#include <sys/stat.h>

#include <algorithm>
#include <cctype>
#include <string_view>
#include <vector>

#include "common/base/log.h"
#include "common/process/data_dir/restored.h"

namespace coppice::process {
namespace {

bool Exists(io::Disk& disk, const std::string& file) {
  return disk.Open(file, io::Disk::Mode::kMustExist).ok();
}

// Whether the directory is there and has a file whose name ends so.
bool Holds(io::Disk& disk, const std::string& directory, std::string_view ending) {
  const auto names = disk.List(directory);
  return names.ok() && std::any_of(names->begin(), names->end(),
                                   [&](const std::string& name) { return name.ends_with(ending); });
}

// Whether `directory` has the data of a state store (StorePlace).
bool HasStore(io::Disk& disk, const std::string& directory) {
  return Holds(disk, directory + "/store", "") || Exists(disk, directory + "/store.place");
}

Status Foreign(const std::string& data_dir, std::string_view whose) {
  return MakeStatus(
      StatusCode::kFailedPrecondition,
      fmt::format("{} is the data directory of {}: set --data-dir to this node's own directory",
                  data_dir, whose));
}

// `path` as one argument of a shell command.
std::string ShellPath(const std::string& path) {
  std::string word = path.starts_with('-') ? "./" : "";
  const bool plain = std::all_of(path.begin(), path.end(), [](unsigned char c) {
    return std::isalnum(c) != 0 || c == '/' || c == '.' || c == '-' || c == '_';
  });
  if (plain) return word + path;
  for (const char c : path) word += c == '\'' ? std::string("'\\''") : std::string(1, c);
  return "'" + word + "'";
}

// The members' databases differ, and a restored cluster's ID depends on the file.
std::string MigrationAdvice(io::Disk& disk, const std::string& from, const std::string& to) {
  return fmt::format(
      "A cluster of several members must restore the same file on every member and start with "
      "--initial-cluster (docs/operating/migrate.md). To migrate, stop etcd cleanly{} and run: "
      "coppicectl "
      "snapshot restore {} --bump-revision=0 --skip-hash-check --data-dir {}",
      Holds(disk, to, "") ? fmt::format(", move {} away", to) : "",
      ShellPath(from + "/member/snap/db"), ShellPath(to));
}

}  // namespace

bool HoldsWal(io::Disk& disk, const std::string& directory) {
  return Holds(disk, directory, ".wal");
}

StatusOr<bool> NeedsWal(io::Disk& disk, const std::string& data_dir) {
  const std::string member = data_dir + "/member";
  COPPICE_ASSIGN_OR_RETURN(const Restored restored, Restored::Load(disk, member));
  return !restored.awaits_start() && HasStore(disk, member);
}

Status CheckDefaultDirectory(io::Disk& disk, const std::string& name) {
  const std::string ours = name + ".coppice";
  const std::string etcds = name + ".etcd";
  if (HasStore(disk, ours + "/member")) return OkStatus();
  if (HasStore(disk, etcds + "/member")) {
    return MakeStatus(StatusCode::kFailedPrecondition,
                      fmt::format("{0} holds a voter's data, but the default data directory is "
                                  "{1}: start with --data-dir {0}",
                                  etcds, ours));
  }
  // etcd's directory is private, and may belong to another user.
  const auto names = disk.List(etcds + "/member");
  const bool has_data =
      names.ok() ? !names->empty() : names.status().code() == StatusCode::kPermissionDenied;
  if (!has_data) return OkStatus();
  return MakeStatus(
      StatusCode::kFailedPrecondition,
      fmt::format(
          "{} holds etcd's data, and {} has no store. To start empty anyway, set --data-dir. {}",
          etcds, ours, MigrationAdvice(disk, etcds, ours)));
}

Status CheckNotForeignToVoter(io::Disk& disk, const std::string& data_dir) {
  if (Exists(disk, data_dir + "/identity")) return Foreign(data_dir, "a learner");
  if (!Exists(disk, data_dir + "/member/snap/db")) return OkStatus();
  // Started on a voter's directory, etcd creates its database and then fails to read the log.
  COPPICE_ASSIGN_OR_RETURN(const bool has_run, NeedsWal(disk, data_dir));
  if (has_run) return OkStatus();
  if (HasStore(disk, data_dir + "/member")) {
    return MakeStatus(StatusCode::kFailedPrecondition,
                      fmt::format("etcd was started on {0} after the restore: stop it, then move "
                                  "{0}/member/snap and {0}/member/wal away",
                                  data_dir));
  }
  const std::string from = data_dir.substr(0, data_dir.find_last_not_of('/') + 1);
  const std::string to = from + ".coppice";
  return MakeStatus(StatusCode::kFailedPrecondition,
                    fmt::format("{} is the data directory of an etcd server: migrate it, then "
                                "start with --data-dir {}. {}",
                                data_dir, to, MigrationAdvice(disk, from, to)));
}

Status CheckVoterDirectory(io::Disk& disk, const std::string& data_dir) {
  COPPICE_RETURN_IF_ERROR(CheckNotForeignToVoter(disk, data_dir));
  const std::string member = data_dir + "/member";
  COPPICE_ASSIGN_OR_RETURN(const Restored restored, Restored::Load(disk, member));
  if (restored.awaits_start() && !Exists(disk, member + "/store.place")) {
    return MakeStatus(
        StatusCode::kFailedPrecondition,
        fmt::format("the restore into {} did not finish: remove the directory and restore again",
                    data_dir));
  }
  COPPICE_ASSIGN_OR_RETURN(const bool needed, NeedsWal(disk, data_dir));
  return needed && !HoldsWal(disk, member + "/wal") ? MissingWal(data_dir) : OkStatus();
}

Status MissingWal(const std::string& data_dir) {
  return MakeStatus(StatusCode::kFailedPrecondition,
                    fmt::format("{}/member/wal holds no log, but this voter has run before: mount "
                                "the WAL disk, set --wal-dir or put the log back. If the log is "
                                "lost, replace the member (`member remove`, then `member add`)",
                                data_dir));
}

void WarnIfAccessibleToOthers(const std::string& directory) {
  struct stat info {};
  if (stat(directory.c_str(), &info) != 0 || !S_ISDIR(info.st_mode)) return;
  if ((info.st_mode & (S_IRWXG | S_IRWXO)) == 0) return;
  COPPICE_LOG(kWarn, "{} has mode {:04o}, so other users can access it; run: chmod 700 {}",
              directory, info.st_mode & ACCESSPERMS, ShellPath(directory));
}

Status CheckLearnerDirectory(io::Disk& disk, const std::string& data_dir) {
  if (Exists(disk, data_dir + "/member/snap/db")) return Foreign(data_dir, "an etcd server");
  if (Exists(disk, data_dir + "/member/lock") || Exists(disk, data_dir + "/member/restored"))
    return Foreign(data_dir, "a voter");
  if (!HasStore(disk, data_dir) || Exists(disk, data_dir + "/identity")) return OkStatus();
  return MakeStatus(StatusCode::kFailedPrecondition,
                    fmt::format("{0} has a store but no identity file: correct --data-dir or, if "
                                "this is the learner's own directory, remove it to start anew",
                                data_dir));
}

Status WrongDataDir(const Status& error) {
  return MakeStatus(error.code(),
                    fmt::format("{}: set --data-dir to a directory that this process may write to",
                                MessageOf(error)));
}

Status CreateDataDirectory(io::Disk& disk, const std::string& directory) {
  const Status made = disk.CreateDirectories(directory);
  return made.ok() ? disk.SyncDirectory(directory) : WrongDataDir(made);
}

}  // namespace coppice::process
