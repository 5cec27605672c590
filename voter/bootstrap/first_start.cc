#include "voter/bootstrap/first_start.h"

#include <fmt/format.h>

#include <optional>
#include <utility>

#include "common/base/log.h"
#include "common/base/rng.h"
#include "common/process/before_start.h"
#include "common/process/data_dir/data_dir.h"
#include "common/process/data_dir/restored.h"
#include "voter/bootstrap/prepare_directories.h"
#include "voter/bootstrap/restored_state.h"

namespace coppice::voter {
namespace {

// The folders of `path` that are not there, the innermost first.
std::vector<std::string> Missing(io::Disk& disk, std::string path) {
  std::vector<std::string> missing;
  while (!path.empty() && disk.List(path).status().code() == StatusCode::kNotFound) {
    missing.push_back(path);
    const std::size_t slash = path.rfind('/');
    path.resize(slash == std::string::npos ? 0 : slash);
  }
  return missing;
}

std::vector<api::Url> OtherVoterUrls(const VoterOptions& options) {
  std::vector<api::Url> others;
  for (const auto& [name, url] : options.initial_cluster) {
    if (name != options.flags.name) others.push_back(url);
  }
  return others;
}

// A voter that knows no other cannot tell a first start from a lost disk in a cluster that has
// grown. No wait would settle that, because the others may be down or cut off.
Status CheckMayFoundAlone(const VoterOptions& options, io::Disk& disk) {
  if (!options.rejoin) return OkStatus();
  COPPICE_ASSIGN_OR_RETURN(const auto restored,
                           process::Restored::Load(disk, options.member_dir()));
  if (restored.awaits_start()) return OkStatus();
  return MakeStatus(
      StatusCode::kFailedPrecondition,
      fmt::format(
          "{} has no data, and --rejoin has no other voter to ask. To rejoin a cluster, list "
          "its voters in --initial-cluster. To found a new one, start once without --rejoin",
          options.data_dir));
}

}  // namespace

StatusOr<bool> FirstStart::IsDue(const VoterOptions& options, io::Disk& disk) {
  COPPICE_RETURN_IF_ERROR(process::CheckVoterDirectory(disk, options.data_dir));
  COPPICE_ASSIGN_OR_RETURN(const bool joins, HasToJoin(options, disk));
  if (joins) return true;
  COPPICE_ASSIGN_OR_RETURN(const Cluster cluster, ClusterOf(options, disk));
  const std::string folder = options.member_dir();
  const bool has_log = HasLog(disk, folder);
  COPPICE_ASSIGN_OR_RETURN(const auto found,
                           Directories::Load(disk, folder, {cluster.files_id, cluster.self}));
  if (found && found->stage() == Directories::Stage::kTakesPart && !has_log) {
    return process::MissingWal(options.data_dir);
  }
  if (cluster.voters.size() == 1) {
    if (!has_log) COPPICE_RETURN_IF_ERROR(CheckMayFoundAlone(options, disk));
    return false;
  }
  if (!found && has_log) return Directories::MissingFrom(folder);
  return !found || found->stage() == Directories::Stage::kAsking;
}

FirstStart::FirstStart(const VoterOptions& options, process::Host& host, io::Loop& loop,
                       io::Disk& disk)
    : options_(options), host_(host), loop_(loop), disk_(disk), folder_(options.member_dir()) {}

FirstStart::~FirstStart() = default;

void FirstStart::Start(Admission::Done done) {
  done_ = std::move(done);
  if (options_.rejoin) {
    const auto restored = process::Restored::Load(disk_, folder_);
    if (!restored.ok()) return Finish(restored.status());
    may_rejoin_ = !restored->awaits_start() && !OtherVoterUrls(options_).empty();
  }
  const StatusOr<bool> joins = HasToJoin(options_, disk_);
  if (!joins.ok() || *joins) {
    const Status status = joins.ok() ? Join() : joins.status();
    return status.ok() ? void() : Finish(status);
  }
  if (const Status status = Open(); !status.ok()) return Finish(status);
  founding_ = true;
  // Nobody refuses this voter if the cluster was restored, or if all others have been replaced.
  if (may_rejoin_) admission_->ExpectReplacements([this] { AskCluster(directories_->own()); });
  admission_->Start([this](const Status& status) { Admitted(status); });
}

void FirstStart::Admitted(const Status& status) {
  asked_before_ = joining_ != nullptr;
  joining_.reset();
  if (may_rejoin_ && status.code() == StatusCode::kFailedPrecondition) {
    const Status left = LeaveAdmission();
    return left.ok() ? AskCluster(directories_->own()) : Finish(left);
  }
  Finish(status.ok() ? directories_->SetStage(Directories::Stage::kAdmitted) : status);
}

// Records that the cluster exists. From here on, also after a restart, this directory neither
// founds a cluster nor helps another voter to do so.
Status FirstStart::LeaveAdmission() {
  if (!std::exchange(founding_, false)) return OkStatus();
  admission_->Abandon();
  listener_->Close();
  COPPICE_LOG(kWarn, "{} is empty, but the cluster already exists: asking to rejoin it",
              options_.data_dir);
  process::Joined pending;
  pending.directory = directories_->own();
  return process::SaveJoined(disk_, folder_, pending);
}

Status FirstStart::Open() {
  COPPICE_ASSIGN_OR_RETURN(const Cluster cluster, ClusterOf(options_, disk_));
  made_ = Missing(disk_, folder_);
  COPPICE_RETURN_IF_ERROR(process::CreateDataDirectory(disk_, folder_));
  COPPICE_ASSIGN_OR_RETURN(lock_, disk_.Lock(folder_ + "/lock"));
  const Directories::Owner owner{cluster.files_id, cluster.self};
  COPPICE_ASSIGN_OR_RETURN(directories_, Directories::Load(disk_, folder_, owner));
  COPPICE_RETURN_IF_ERROR(CheckFlagsAgainstMembers(options_, cluster.self, cluster.members));
  COPPICE_RETURN_IF_ERROR(RecordIdentity(disk_, folder_, cluster));
  if (!directories_) {
    COPPICE_ASSIGN_OR_RETURN(directories_,
                             Directories::Make(disk_, folder_, owner, host_.RandomId()));
  }
  io::Hello hello;
  hello.cluster_id = cluster.id;
  hello.node_id = cluster.self.value();
  hello.boot_nonce = host_.RandomId();
  hello.directory_id = directories_->own();
  COPPICE_ASSIGN_OR_RETURN(hello.restored, LoadRestoredState(disk_, folder_));
  hello.role = NodeRole::kVoter;
  const io::TransportOptions transport = process::PeerTransport(options_.flags, hello);
  transport_ = host_.MakeTransport(
      loop_, transport, [this](const io::Hello& peer) { return admission_->Accept(peer); });
  admission_ = std::make_unique<Admission>(loop_, *transport_, *directories_, cluster,
                                           Rng(host_.RandomId()));
  listener_ =
      host_.MakeListener(loop_, transport, [this](const io::Hello&) { return transport_.get(); });
  for (const api::Url& url : options_.listen_peer_urls) {
    COPPICE_RETURN_IF_ERROR(listener_->Listen(url.host, url.port).status());
  }
  return OkStatus();
}

// The directory's id is on disk before the cluster hears it: it takes no other for this member.
Status FirstStart::Join() {
  if (OtherVoterUrls(options_).empty()) {
    return MakeStatus(StatusCode::kInvalidArgument,
                      "--initial-cluster names no other voter, and --initial-cluster-state is "
                      "existing: add the members of the running cluster to it");
  }
  made_ = Missing(disk_, folder_);
  COPPICE_RETURN_IF_ERROR(process::CreateDataDirectory(disk_, folder_));
  COPPICE_ASSIGN_OR_RETURN(lock_, disk_.Lock(folder_ + "/lock"));
  COPPICE_ASSIGN_OR_RETURN(std::optional<process::Joined> known,
                           process::LoadJoined(disk_, folder_));
  if (known && known->founder()) known.reset();
  asked_before_ = known.has_value();
  if (!known) {
    known.emplace().directory = host_.RandomId();
    COPPICE_RETURN_IF_ERROR(process::SaveJoined(disk_, folder_, *known));
  }
  AskCluster(known->directory);
  return OkStatus();
}

void FirstStart::AskCluster(std::uint64_t directory) {
  replica::MemberStart start;
  start.name = options_.flags.name;
  start.directory = directory;
  for (const api::Url& url : options_.advertise_peer_urls) {
    start.peer_urls.push_back(url.ToString());
  }
  io::Hello hello;
  hello.node_id = hello.directory_id = directory;
  hello.boot_nonce = host_.RandomId();
  hello.role = NodeRole::kVoter;
  if (join_transport_ == nullptr) {
    join_transport_ =
        host_.MakeTransport(loop_, process::PeerTransport(options_.flags, hello), nullptr);
  }
  joining_ = std::make_unique<Joining>(loop_, *join_transport_, OtherVoterUrls(options_),
                                       std::move(start), Rng(host_.RandomId()));
  joining_->ResolveHostsWith(options_.look_up_host);
  Joining::BeforeReplace before_replace;
  if (may_rejoin_) before_replace = [this] { return LeaveAdmission(); };
  joining_->Start([this](const StatusOr<process::Joined>& joined) { ClusterAnswered(joined); },
                  std::move(before_replace));
}

void FirstStart::ClusterAnswered(const StatusOr<process::Joined>& joined) {
  // The cluster at those addresses is not this voter's, so this may still be a first start.
  if (founding_ && joined.status().code() == StatusCode::kNotFound) {
    COPPICE_LOG(kWarn, "cannot rejoin the running cluster: {}", MessageOf(joined.status()));
    return;
  }
  const Status left = LeaveAdmission();
  Finish(left.ok() ? Take(joined) : left);
}

Status FirstStart::Take(const StatusOr<process::Joined>& joined) {
  COPPICE_RETURN_IF_ERROR(joined.status());
  const Directories::Owner owner{joined->cluster_id, joined->self};
  COPPICE_ASSIGN_OR_RETURN(Directories directories,
                           Directories::Make(disk_, folder_, owner, joined->directory));
  COPPICE_RETURN_IF_ERROR(directories.SetStage(Directories::Stage::kAdmitted));
  COPPICE_LOG(kInfo, "joining cluster {:x} as member {:x}", joined->cluster_id,
              joined->self.value());
  return process::SaveJoined(disk_, folder_, *joined);
}

void FirstStart::Finish(const Status& status) {
  // Only where the others have refused it: else they may know this directory already.
  const bool refused =
      status.code() == StatusCode::kFailedPrecondition || status.code() == StatusCode::kNotFound;
  // A request that is still on its way may bind this directory to a member that is added later.
  const bool in_doubt = joining_ != nullptr && (asked_before_ || joining_->in_doubt());
  if (refused && !in_doubt) RemoveWhatItMade();
  done_(status);
}

void FirstStart::RemoveWhatItMade() {
  const bool asked = directories_ && directories_->stage() == Directories::Stage::kAsking;
  if (!asked && joining_ == nullptr) return;
  // The members given to `snapshot restore` stay with the restored store.
  const auto restored = process::Restored::Load(disk_, folder_);
  if (restored.ok() && !restored->awaits_start()) (void)disk_.Remove(folder_ + "/joined");
  (void)disk_.Remove(Directories::FileIn(folder_) + ".new");  // of a write that failed
  (void)disk_.Remove(Directories::FileIn(folder_));
  (void)disk_.Remove(folder_ + "/lock");
  for (const std::string& folder : made_) (void)disk_.Remove(folder);
}

Status PassFirstStart(const VoterOptions& options, process::Host& host, io::Disk& disk) {
  COPPICE_RETURN_IF_ERROR(PrepareDirectories(options, disk));
  COPPICE_ASSIGN_OR_RETURN(const auto restored,
                           process::Restored::Load(disk, options.member_dir()));
  if (options.joins && restored.awaits_start()) {
    COPPICE_LOG(kWarn,
                "ignoring --initial-cluster-state existing: {} was restored from a backup and "
                "starts a new cluster. To join a running cluster, use an empty data directory",
                options.data_dir);
  }
  COPPICE_ASSIGN_OR_RETURN(const bool due, FirstStart::IsDue(options, disk));
  if (!due) return OkStatus();
  const std::unique_ptr<io::Loop> loop = host.MakeLoop("first");
  FirstStart first(options, host, *loop, disk);
  Status result;
  COPPICE_RETURN_IF_ERROR(process::RunBeforeStart(
      *loop, "stopped before enough other voters answered", [&](std::function<void()> done) {
        first.Start([&result, done = std::move(done)](const Status& status) {
          result = status;
          done();
        });
      }));
  return result;
}

}  // namespace coppice::voter
