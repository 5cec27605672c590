#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <cstdio>
#include <filesystem>
#include <functional>
#include <system_error>

#include "client/ctl/backup_file.h"
#include "client/ctl/backup_output.h"
#include "client/ctl/backup_source.h"
#include "client/ctl/command.h"
#include "client/ctl/history/extract.h"
#include "client/ctl/input_text.h"
#include "client/ctl/offline/stopped_node.h"
#include "client/ctl/progress_bar.h"
#include "client/ctl/restore.h"
#include "client/ctl/unused_flags.h"
#include "common/api/urls.h"
#include "common/backup/etcd_reader.h"
#include "common/backup/sha256.h"
#include "common/backup/succession.h"
#include "common/io/disk/posix_disk.h"
#include "common/mvcc/rocksdb/rocksdb_engine.h"
#include "common/process/data_dir/initial_cluster.h"

namespace coppice::ctl {
namespace {

using backup::EtcdReader;

Outcome FileOf(const std::vector<std::string>& arguments, std::string_view command,
               std::string& path) {
  if (arguments.size() != 1) {
    return BadArgs(fmt::format("snapshot {} expects one argument <filename>", command));
  }
  path = arguments[0];
  WarnOfStrayCharacters("the file name", path);
  return {};
}

Outcome Named(const std::string& path, const Status& status) {
  return Error(fmt::format("{}: {}", path, MessageOf(status)));
}

// Whether a new file at `path` would be in `directory` or below it.
bool IsInside(const std::string& path, const std::string& directory) {
  namespace fs = std::filesystem;
  std::error_code ignored;
  const fs::path outer = fs::canonical(directory, ignored);
  const fs::path inner = fs::canonical(fs::absolute(path, ignored).parent_path(), ignored);
  return !outer.empty() &&
         std::mismatch(outer.begin(), outer.end(), inner.begin(), inner.end()).first == outer.end();
}

class SaveCommand final : public Command {
 public:
  std::string variant() const override {
    return data_dir_.empty() ? name() : name() + " --data-dir";
  }
  void AddFlags(FlagSet& flags) override {
    flags.Bool("stdout", &to_stdout_, "write the backup to standard output instead of a file");
    flags.Bool("allow-unconfirmed", &allow_unconfirmed_,
               "if no endpoint confirms that it is up to date, save the newest state found");
    flags.Text("data-dir", &data_dir_, "read a stopped node's directory or a kept store, offline");
    flags.RequireSingleValue();
    flags.Bool("without-log", &without_log_,
               "with --data-dir: ignore a voter's lost or corrupt log");
  }
  Outcome Run(Context& context, const std::vector<std::string>& arguments) override {
    std::string path = "standard output";
    if (Outcome failed = to_stdout_ ? CheckStdout(arguments) : FileOf(arguments, "save", path)) {
      return failed;
    }
    if (!data_dir_.empty()) return RunOffline(path);
    if (without_log_) return BadArgs("--without-log needs --data-dir");
    BackupSource source;
    if (Outcome failed = ChooseBackupSource(context, source)) return failed;
    std::string version;
    const auto fetch = [&](const BackupSink& add) {
      COPPICE_RETURN_IF_ERROR(CheckConfirmed(source));
      return Fetch(source, context.options, add, version);
    };
    const Status saved = SaveBackup(path, to_stdout_, fetch, [&](const std::string& download) {
      CompareWithDownload(download, source);
      COPPICE_RETURN_IF_ERROR(CheckConfirmed(source));
      return source.current.ok() ? OkStatus() : CheckReplaceable(path, download);
    });
    if (!saved.ok()) return Failure{kExitInterrupted, Named(path, saved)->message};
    if (!source.current.ok()) {
      // The backup job relies on "may lack recent writes".
      fmt::print(stderr,
                 "Warning: the backup may lack recent writes, because {} could not confirm that it "
                 "is up to date: {}. If the cluster has a quorum, use another endpoint\n",
                 source.stubs->endpoint, Explain(source.current));
    }
    if (to_stdout_) return {};
    fmt::print("Snapshot saved at {}\n", path);
    if (!version.empty()) fmt::print("Server version {}\n", version);
    return {};
  }

 private:
  static Outcome CheckStdout(const std::vector<std::string>& arguments) {
    if (!arguments.empty()) return BadArgs("snapshot save takes a filename or --stdout, not both");
    return RequireRedirectedStdout();
  }

  Status CheckConfirmed(const BackupSource& source) const {
    return allow_unconfirmed_ ? OkStatus() : RequireCurrent(source);
  }

  Outcome RunOffline(const std::string& path) const {
    if (!to_stdout_ && IsInside(path, data_dir_)) {
      return BadArgs(fmt::format("{} is inside --data-dir: save the backup elsewhere", path));
    }
    for (const std::string& kept : KeptStoresIn(data_dir_)) {
      fmt::print(stderr, "Note: a kept store needs its own backup: --data-dir={}\n", kept);
    }
    const auto node = StoppedNode::Open(data_dir_, without_log_);
    if (!node.ok()) return Named(data_dir_, node.status());
    for (const std::string& text : node->warnings()) fmt::print(stderr, "Warning: {}\n", text);
    const Status saved =
        SaveBackup(path, to_stdout_, [&](const BackupSink& add) { return node->WriteBackup(add); });
    if (!saved.ok()) return Failure{kExitInterrupted, Named(path, saved)->message};
    if (!to_stdout_) fmt::print("Snapshot saved at {}\n", path);
    fmt::print(to_stdout_ ? stderr : stdout, "{}\n", node->Summary());
    return {};
  }

  static Status Fetch(const BackupSource& source, const Options& options, const BackupSink& add,
                      std::string& version) {
    grpc::ClientContext call;
    if (!source.token.empty()) call.AddMetadata(std::string(client::kTokenKey), source.token);
    // A proxy may ask another node than the one that answered the check.
    if (source.current.ok()) call.AddMetadata("coppice-consistency", "linearizable");
    // The default timeout is too short for a backup, so only an explicit one applies.
    if (options.command_timeout_given) {
      call.set_deadline(std::chrono::system_clock::now() +
                        std::chrono::microseconds(options.command_timeout));
    }
    const auto stream = source.stubs->maintenance->Snapshot(&call, {});
    etcdserverpb::SnapshotResponse response;
    ProgressBar bar("Saving", ProgressUnit::kBytes);
    std::uint64_t received = 0;
    backup::Sha256 sum;
    std::string last;  // The last piece is the hash of all before.
    while (stream->Read(&response)) {
      sum.Add(last);
      last = response.blob();
      if (version.empty()) version = response.version();
      received += response.blob().size();
      bar.Update(received, received + response.remaining_bytes());
      if (const Status added = add(last); !added.ok()) {
        call.TryCancel();
        (void)stream->Finish();
        return added;
      }
    }
    const grpc::Status ended = stream->Finish();
    if (!ended.ok()) {
      const Status status =
          MakeStatus(static_cast<StatusCode>(ended.error_code()), ended.error_message());
      return MakeStatus(status.code(), Explain(status));
    }
    if (last == sum.Finish()) return OkStatus();
    return MakeStatus(StatusCode::kDataLoss,
                      "the download is incomplete or corrupt (SHA-256 mismatch): try again");
  }

  bool to_stdout_ = false;
  bool allow_unconfirmed_ = false;
  std::string data_dir_;
  bool without_log_ = false;
};

class SnapshotStatusCommand final : public Command {
 public:
  void AddFlags(FlagSet& flags) override {
    flags.Text("continued-by", &newer_,
               "print nothing, and fail unless this other backup is a later state of its history");
    flags.RequireSingleValue();
  }
  Outcome Run(Context& context, const std::vector<std::string>& arguments) override {
    std::string path;
    if (Outcome failed = FileOf(arguments, "status", path)) return failed;
    if (!newer_.empty()) return RequireContinued(path);
    const auto file = BackupFile::Open(path, EtcdReader::Hash::kIfThere);
    if (!file.ok()) return Named(path, file.status());
    const auto summary = (*file)->reader().Summarize();
    if (!summary.ok()) return Named(path, summary.status());
    return context.printer.Snapshot(
        {summary->hash, summary->revision, summary->keys, summary->bytes, summary->version});
  }

 private:
  // The backup job relies on the exit status for a corrupt file, and on "does not continue" and
  // "names no history".
  Outcome RequireContinued(const std::string& path) const {
    const auto older = BackupPointOf(path, EtcdReader::Hash::kNeeded);
    if (older.status().code() == StatusCode::kDataLoss) {
      return Failure{kExitInvalidInput, Named(path, older.status())->message};
    }
    if (!older.ok()) return Named(path, older.status());
    const auto newer = BackupPointOf(newer_, EtcdReader::Hash::kNeeded);
    if (!newer.ok()) return Named(newer_, newer.status());
    const backup::Succession succession = backup::JudgeSuccession(*older, *newer);
    if (succession == backup::Succession::kContinues) return {};
    std::string_view why = "they do not name the same history";
    if (succession == backup::Succession::kBehind) why = "its revision is lower";
    if (succession == backup::Succession::kUnnamed) why = "the older one names no history";
    return Error(fmt::format("{} does not continue {}: {}", newer_, path, why));
  }

  std::string newer_;
};

class RestoreCommand final : public Command {
 public:
  void AddFlags(FlagSet& flags) override {
    flags.Text("data-dir", &target_.data_dir,
               "of the voter; missing or empty (default NAME.coppice)");
    flags.Bool("skip-hash-check", &skip_hash_, "for a copy of an etcd server's member/snap/db");
    flags.Int("bump-revision", &bump_,
              "add this to the revision and mark it compacted (default 1000000000); 0 keeps "
              "revisions and history");
    flags.Bool("mark-compacted", &mark_compacted_,
               "accepted for etcdutl's scripts; a bump implies it");
    flags_ = &flags;
    flags.Bool("without-auth", &without_auth_, "disable authentication; users and roles are kept");
    flags.Text("wal-dir", &target_.wal_dir, "a separate directory for the voter's write-ahead log");
    flags.Text("name", &name_, "the voter's name (default \"default\")");
    flags.Text("initial-cluster", &cluster_,
               "NAME=URL of every voter (default: from the voter's flags at its first start)");
    flags.Text("initial-cluster-token", &token_,
               "goes with --initial-cluster (default etcd-cluster)");
    flags.Text("initial-advertise-peer-urls", &peer_urls_,
               "the voter's peer URLs; checked against --initial-cluster");
    flags.Text("initial-memory-map-size", &map_size_, "accepted for etcdutl's scripts; no effect");
  }
  Outcome Run(Context&, const std::vector<std::string>& arguments) override {
    std::string path;
    if (Outcome failed = FileOf(arguments, "restore", path)) return failed;
    if (bump_ < 0) return BadArgs("--bump-revision must not be negative");
    if (flags_->Find("mark-compacted")->given && mark_compacted_ != (bump_ > 0)) {
      return BadArgs(
          "--mark-compacted contradicts --bump-revision: a bump always marks the history as "
          "compacted, and --bump-revision=0 never does. Omit --mark-compacted");
    }
    if (const Status read = ReadIdentity(); !read.ok()) return Error(std::string(MessageOf(read)));
    if (!map_size_.empty()) WarnOfUnusedFlag("initial-memory-map-size", "on a RocksDB store");
    if (target_.data_dir.empty()) target_.data_dir = name_ + ".coppice";
    ProgressBar bar("Restoring", ProgressUnit::kRevisions);
    bar.Note("verifying the checksum");
    const auto file =
        BackupFile::Open(path, skip_hash_ ? EtcdReader::Hash::kIgnored : EtcdReader::Hash::kNeeded);
    if (!file.ok()) return Named(path, file.status());
    io::PosixDisk disk;
    const process::Storage storage{
        &disk, [](const std::string& at) { return mvcc::OpenRocksDb(at, {.bulk_load = true}); },
        mvcc::RemoveRocksDb};
    EtcdReader::FillOptions fill{bump_, without_auth_};
    fill.warn = [&bar](const std::string& text) {
      bar.Clear();
      fmt::print(stderr, "Warning: {}\n", text);
    };
    if (bar.visible()) {
      fill.progress = [&bar](std::uint64_t done, std::uint64_t total) { bar.Update(done, total); };
    }
    const Status restored = RestoreVoter((*file)->reader(), target_, fill, storage);
    bar.Finish();
    if (!restored.ok()) return Named(path, restored);
    fmt::print(
        "Restored into {}: restore the same file for every voter of the new cluster, then start "
        "them{}\n",
        target_.data_dir,
        target_.identity ? "" : " with --initial-cluster and a new --initial-cluster-token");
    if (bump_ > 0) {
      fmt::print(
          "Raised the revision by {} and marked the history as compacted, so that clients read "
          "everything again. If no write came after the backup, as in a migration, "
          "--bump-revision=0 keeps revisions and history.\n",
          bump_);
    }
    return {};
  }

 private:
  Status ReadIdentity() {
    if (cluster_.empty()) {
      constexpr std::string_view kReason =
          "without --initial-cluster: give it to the voter's first start";
      if (!token_.empty()) WarnOfUnusedFlag("initial-cluster-token", kReason);
      if (!peer_urls_.empty()) WarnOfUnusedFlag("initial-advertise-peer-urls", kReason);
      if (name_ != kDefaultName && !target_.data_dir.empty()) WarnOfUnusedFlag("name", kReason);
      return OkStatus();
    }
    COPPICE_ASSIGN_OR_RETURN(const auto cluster,
                             api::ParseNamedUrls("--initial-cluster", cluster_));
    COPPICE_RETURN_IF_ERROR(process::CheckDistinctUrls(cluster));
    target_.identity =
        process::FounderIdentity(cluster, token_.empty() ? "etcd-cluster" : token_, name_);
    const auto listed = process::PeerUrlsOf(cluster, name_);
    if (!listed.ok() && name_ == kDefaultName) {  // The voter's own --name selects the member.
      if (!peer_urls_.empty()) WarnOfUnusedFlag("initial-advertise-peer-urls", "without --name");
      return OkStatus();
    }
    if (!listed.ok() || peer_urls_.empty()) return listed.status();
    COPPICE_ASSIGN_OR_RETURN(const auto advertised,
                             api::ParseUrls("--initial-advertise-peer-urls", peer_urls_));
    return process::CheckAdvertisedUrls(*listed, advertised);
  }

  static constexpr const char* kDefaultName = "default";
  RestoreTarget target_;
  std::string name_ = kDefaultName;
  std::string cluster_;
  std::string token_;
  std::string peer_urls_;
  std::string map_size_;
  bool skip_hash_ = false;
  bool mark_compacted_ = false;
  bool without_auth_ = false;
  // The same for every voter, and above what the old cluster can have written since the backup.
  std::int64_t bump_ = 1'000'000'000;
  const FlagSet* flags_ = nullptr;
};

bool HasNamespace(Session& session) {
  const auto cluster = session.client().Call<coppice::ClusterStatusResponse>(
      Kind::kRead, {}, Unary(&AdminStub::ClusterStatus));
  return IsRefusedInNamespace(cluster.status);
}

class ExtractCommand final : public Command {
 public:
  void AddFlags(FlagSet& flags) override {
    flags_.Add(flags);
    flags.Bool("replace", &replace_,
               "with --prefix: also revert and delete keys, except those that have a lease");
    flags.Int("rev", &revision_, "take the keys as of this revision (default: the backup's last)");
    flags.Bool("skip-hash-check", &skip_hash_, "for a copy of an etcd server's member/snap/db");
  }
  Outcome Run(Context& context, const std::vector<std::string>& arguments) override {
    std::string path;
    if (Outcome failed = FileOf(arguments, "extract", path)) return failed;
    if (Outcome failed = flags_.Check()) return failed;
    if (revision_ < 0) return BadArgs("--rev must be positive");
    if (replace_ && flags_.prefix.empty()) {
      return BadArgs("--replace needs --prefix; to replace all keys, use `snapshot restore`");
    }
    const auto file =
        BackupFile::Open(path, skip_hash_ ? EtcdReader::Hash::kIgnored : EtcdReader::Hash::kNeeded);
    if (!file.ok()) return Named(path, file.status());
    Recovery recovery(context, flags_);
    if (Outcome failed = recovery.reader().Refresh()) return failed;
    if (HasNamespace(context.session)) {
      return Error("a backup holds full keys, but this listener has a namespace; use one without");
    }
    const Status planned = PlanExtraction((*file)->reader(), flags_.prefix, revision_, recovery);
    if (!planned.ok()) return Named(path, planned);
    if (Outcome failed = replace_ ? PlanReplacement(recovery) : Outcome()) return failed;
    if (Outcome failed = recovery.Check()) return failed;
    Outcome outcome = recovery.Run();
    if (!outcome && !replace_ && recovery.Count(KeyRepair::State::kChanged) > 0) {
      fmt::print("To revert changed keys and delete new ones too, use --replace with --prefix.\n");
    }
    return outcome;
  }

 private:
  RecoveryFlags flags_;
  std::int64_t revision_ = 0;
  bool replace_ = false;
  bool skip_hash_ = false;
};

}  // namespace

void AddSnapshotCommands(Commands& out) {
  AddCommand<SaveCommand>(
      out, {"snapshot save", "<filename>", "Saves a backup of all data, in etcd's format"});
  AddCommand<SnapshotStatusCommand>(
      out, {"snapshot status", "<filename>", "Checks a backup, and says what is in it"});
  AddCommand<RestoreCommand>(out,
                             {"snapshot restore", "<filename> --data-dir <directory>",
                              "Creates a voter's data directory from an etcd or Coppice backup"});
  AddCommand<ExtractCommand>(out, {"snapshot extract", "<filename>",
                                   "Puts keys from a backup back into a running cluster"});
}

}  // namespace coppice::ctl
