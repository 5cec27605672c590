#include "voter/config/flags.h"

#include <fmt/format.h>

#include <algorithm>
#include <filesystem>
#include <string>
#include <utility>
#include <vector>

#include "common/base/duration.h"
#include "common/base/printable.h"
#include "common/base/stray_text.h"
#include "common/io/cgroup.h"
#include "common/io/disk/posix_disk.h"
#include "common/process/flags/config_check.h"
#include "common/process/flags/flag_values.h"
#include "common/process/flags/flags.h"
#include "common/process/flags/memory_flags.h"
#include "common/process/flags/peer_trust.h"
#include "voter/bootstrap/initial_flags.h"
#include "voter/config/etcd_flags.h"
#include "voter/config/feature_gates.h"

namespace coppice::voter {
namespace {

// What the flags say before they are checked against each other.
struct Raw {
  std::string initial_cluster;
  std::string cluster_state = "new";
  std::int64_t heartbeat_ms = 100;
  std::int64_t election_ms = 1000;
  std::int64_t quota_bytes = 0;
  std::string compaction_mode = "periodic";
  std::string compaction_retention = "0";
  FeatureGates gates;
};

void AddCorruptionFlags(process::CommandLine& line, VoterOptions& options, Raw& raw) {
  line.Duration("--corrupt-check-time", options.corrupt_check_interval,
                "How often the leader compares the hashes of all voters; 0s: never");
  raw.gates.Add(line);
}

Status SetAutoCompaction(VoterOptions& options, const Raw& raw) {
  const std::string& retention = raw.compaction_retention;
  if (retention.empty()) return OkStatus();
  Micros period = 0;
  // etcd reads the duration's nanoseconds as a number of revisions, and so never compacts.
  if (raw.compaction_mode == "revision" && retention != "0" && ParseDuration(retention, period)) {
    options.flags.warnings.push_back(
        fmt::format("auto-compaction is off: --auto-compaction-retention={} is a duration, which "
                    "needs --auto-compaction-mode=periodic",
                    retention));
    return OkStatus();
  }
  COPPICE_ASSIGN_OR_RETURN(options.auto_compaction,
                           ParseAutoCompaction(raw.compaction_mode, retention));
  // The compactor divides by a tenth of the period, which must not round to zero.
  period = options.auto_compaction.period;
  if (period > 0) options.auto_compaction.period = std::max(period, kMillisecond);
  return OkStatus();
}

bool HasEntries(const std::string& directory) {
  std::error_code error;
  return std::filesystem::is_directory(directory, error) &&
         !std::filesystem::is_empty(directory, error);
}

// The directory is `given` + `suffix`. If a stray character has crept into that, the voter would
// start an empty cluster beside its data.
Status CheckNewDirectory(std::string_view flag, const std::string& given,
                         const std::string& suffix = "") {
  const std::string path = given + suffix;
  const std::string meant = std::string(WithoutStrayCharacters(given)) + suffix;
  std::error_code error;
  if (meant == path || std::filesystem::exists(path, error) || !HasEntries(meant)) {
    return OkStatus();
  }
  return MakeStatus(
      StatusCode::kInvalidArgument,
      fmt::format("{} {}, so it names \"{}\", which does not exist, instead of \"{}\"; correct the "
                  "value, or create that directory if you mean it",
                  flag, DescribeStrayCharacters(given), Printable(path), Printable(meant)));
}

// The reverse case: the value was corrected, and the directory was not renamed.
void WarnOfMisnamedSibling(const std::string& directory, std::vector<std::string>& warnings) {
  if (HasEntries(directory)) return;
  const std::filesystem::path path(directory);
  const std::string name = path.filename();
  std::error_code error;
  std::filesystem::directory_iterator sibling(path.parent_path() / ".", error);
  for (; !error && sibling != std::filesystem::directory_iterator(); sibling.increment(error)) {
    const std::string other = sibling->path().filename();
    if (WithoutStrayCharacters(other) != name || !HasEntries(sibling->path())) continue;
    warnings.push_back(
        fmt::format("the data directory \"{}\" is new, but \"{}\" beside it has files, and its "
                    "name {}; if that "
                    "is this voter's data, stop the voter and put it in the new one's place",
                    Printable(directory), Printable(other), DescribeStrayCharacters(other)));
  }
}

void AddFlags(process::CommandLine& line, VoterOptions& options, Raw& raw) {
  process::AddCommonFlags(line, options.flags);
  process::AddStoreFlags(line, options.flags);
  line.Text("--data-dir", options.data_dir, "Where log and store live (default NAME.coppice)");
  line.Text("--wal-dir", options.wal_dir, "A separate directory for the write-ahead log");
  line.Urls("--listen-peer-urls", options.listen_peer_urls,
            "Addresses for voters, learners and proxies");
  line.Urls("--initial-advertise-peer-urls", options.advertise_peer_urls,
            "This voter's peer addresses as the other processes reach them");
  line.Text("--initial-cluster", raw.initial_cluster, "NAME=URL of every voter, with commas");
  line.Choice("--initial-cluster-state", raw.cluster_state, {"new", "existing"},
              "new, or existing for a voter that was added to a running cluster");
  line.Switch("--rejoin", options.rejoin,
              "After losing its data directory, ask the cluster to replace this voter's member");
  line.Switch(
      "--force-new-cluster", options.force_new_cluster,
      "Start a one-member cluster from this voter's data, after a permanent loss of quorum");
  // Some JSON clients print only 14 digits of a revision.
  line.NumberIn<std::int64_t>("--bump-revision", options.bump_revision, 0, 10'000'000'000'000,
                              "With --force-new-cluster: add this to the revision and mark it "
                              "compacted; 0 keeps revisions and history");
  line.Text("--initial-cluster-token", options.cluster_token,
            "Keeps clusters with equal addresses apart");
  line.NumberIn<std::int64_t>("--heartbeat-interval", raw.heartbeat_ms, 1, 60'000,
                              "Milliseconds between heartbeats");
  line.NumberIn<std::int64_t>("--election-timeout", raw.election_ms, 5, 600'000,
                              "Milliseconds without a heartbeat before an election starts");
  line.NumberIn("--max-learners", options.learners_max, 0, 100,
                "Most non-voting Raft members (member add --learner); read learners do not count");
  line.Number("--snapshot-count", options.log_entries_kept,
              "Log entries that are kept for voters and learners that lag");
  line.Bytes("--quota-backend-bytes", raw.quota_bytes,
             "Store size that raises the NOSPACE alarm; 0: 2 GiB; negative: no quota");
  line.Choice("--auto-compaction-mode", raw.compaction_mode, {"periodic", "revision"},
              "Whether --auto-compaction-retention is a time or a number of revisions");
  line.Parsed("--auto-compaction-retention", "TEXT",
              "History to keep: hours, a duration such as 30m, or a number of revisions; 0: all",
              [&raw](const std::string& text) {
                raw.compaction_retention = process::TrimValue(text);
                return std::string();
              });
  AddCorruptionFlags(line, options, raw);
  options.srv.Add(line, "--initial-cluster");
  options.attach_flags.Add(line);
  // etcdctl's --user may have a password after a colon.
  line.Show("--attach-user", [](const std::string& user) {
    return user.find(':') == std::string::npos ? user : user.substr(0, user.find(':')) + ":***";
  });
  line.Choice("--store-compression", options.store_compression, {"none", "lz4", "zstd"},
              "Compression of newly written store files");
  AddEtcdFlags(line);
}

// The first start would fail for these too, but only once it has bound its ports.
Status CheckOtherVoters(const VoterOptions& options) {
  const bool has_others = std::ranges::any_of(
      options.initial_cluster, [&](const auto& each) { return each.first != options.flags.name; });
  const bool discovers = !options.srv.domain.empty();
  if (options.has_identity || has_others != discovers) return OkStatus();
  if (discovers) {
    return MakeStatus(StatusCode::kInvalidArgument,
                      "--discovery-srv: --initial-cluster is set too; remove one");
  }
  // A restored directory ignores the state.
  if (!options.joins || HasEntries(options.data_dir)) return OkStatus();
  return MakeStatus(StatusCode::kInvalidArgument,
                    "--initial-cluster names no other voter, and --initial-cluster-state is "
                    "existing: add the members of the running cluster to it");
}

Status Check(VoterOptions& options, const Raw& raw) {
  if (raw.election_ms < 5 * raw.heartbeat_ms) {
    return MakeStatus(
        StatusCode::kInvalidArgument,
        fmt::format("--election-timeout {} is less than five times --heartbeat-interval "
                    "{}: raise the one or lower the other",
                    raw.election_ms, raw.heartbeat_ms));
  }
  COPPICE_RETURN_IF_ERROR(SetAutoCompaction(options, raw));
  COPPICE_RETURN_IF_ERROR(
      process::ResolveMemory(options.flags, NodeRole::kVoter, io::UsableMemory()));
  options.tuning.Follow(options.flags.memory);
  options.raft_window_bytes = options.flags.memory.buffer_bytes;
  options.initial_corrupt_check = raw.gates.initial_corrupt_check();
  options.joins = raw.cluster_state == "existing";
  options.heartbeat_interval = raw.heartbeat_ms * kMillisecond;
  options.election_timeout = raw.election_ms * kMillisecond;
  options.quota_bytes =
      static_cast<std::uint64_t>(raw.quota_bytes < 0 ? INT64_MAX : raw.quota_bytes);
  if (options.flags.name.empty()) options.flags.name = "default";
  options.data_dir_is_default = options.data_dir.empty();
  COPPICE_RETURN_IF_ERROR(options.data_dir_is_default
                              ? CheckNewDirectory("--name", options.flags.name, ".coppice")
                              : CheckNewDirectory("--data-dir", options.data_dir));
  COPPICE_RETURN_IF_ERROR(CheckNewDirectory("--wal-dir", options.wal_dir));
  if (options.data_dir.empty()) options.data_dir = options.flags.name + ".coppice";
  WarnOfMisnamedSibling(options.data_dir, options.flags.warnings);
  if (options.listen_peer_urls.empty()) options.listen_peer_urls = {{"localhost", 2380}};
  options.initial_urls_given = !raw.initial_cluster.empty() || !options.advertise_peer_urls.empty();
  if (options.advertise_peer_urls.empty()) options.advertise_peer_urls = options.listen_peer_urls;
  for (const api::Url& url : options.advertise_peer_urls)
    options.flags.http_access.AddOwnName(url.host);
  io::PosixDisk disk;
  COPPICE_RETURN_IF_ERROR(ApplyInitialFlags(raw.initial_cluster, disk, options));
  return CheckOtherVoters(options);
}

std::vector<api::Url> PeerUrls(const VoterOptions& options) {
  std::vector<api::Url> urls = options.listen_peer_urls;
  if (options.has_identity) return urls;
  for (const auto& [name, url] : options.initial_cluster) urls.push_back(url);
  return urls;
}

// An optional secret or optional TLS is accepted, because it is temporary.
Status CheckRejoin(const VoterOptions& options, const Raw& raw) {
  const process::CommonFlags& flags = options.flags;
  if (!options.rejoin) return OkStatus();
  if (flags.peer_secret.empty() && !process::VerifiesPeerCertificates(flags)) {
    return MakeStatus(StatusCode::kInvalidArgument,
                      "--rejoin needs authenticated peers: give all nodes --peer-secret-file, or "
                      "peer certificates with --peer-trusted-ca-file");
  }
  if (!raw.initial_cluster.empty() || !options.srv.domain.empty()) return OkStatus();
  return MakeStatus(StatusCode::kInvalidArgument,
                    "--rejoin needs --initial-cluster: without it, a voter that has lost its data "
                    "directory would start a new cluster of its own");
}

}  // namespace

std::optional<int> ParseFlags(int argc, const char* const* argv, VoterOptions& options) {
  Raw raw;
  process::CommandLine line(
      "A voter of a Coppice cluster: takes part in Raft and serves every request", "coppice-voter");
  AddFlags(line, options, raw);
  line.UseEnvironment({"ETCD", "COPPICE"});
  if (const auto code = line.Parse(argc, argv)) return code;
  options.flags.warnings = std::move(line.warnings());
  Status status = Check(options, raw);
  if (status.ok()) status = options.flags.tracing.Check();
  if (status.ok()) status = process::OpenTls(options.flags, PeerUrls(options));
  if (status.ok()) status = CheckRejoin(options, raw);
  if (status.ok()) status = options.attach_flags.Resolve(line);
  if (!status.ok()) return process::FlagError(status);
  return process::FinishParsing(line, options.flags, NodeRole::kVoter, options.listen_peer_urls);
}

}  // namespace coppice::voter
