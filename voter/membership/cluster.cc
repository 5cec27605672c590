#include "voter/membership/cluster.h"

#include <fmt/format.h>

#include <algorithm>
#include <optional>
#include <utility>

#include "common/base/log.h"
#include "common/process/data_dir/data_dir.h"
#include "common/process/data_dir/identity.h"
#include "common/process/data_dir/initial_cluster.h"
#include "common/process/data_dir/joined_file.h"
#include "common/process/data_dir/restored.h"
#include "voter/membership/directories.h"
#include "voter/membership/forced_file.h"
#include "voter/membership/outdated.h"
#include "voter/wal/recovery.h"

namespace coppice::voter {

std::vector<PeerAddress> Cluster::Others() const {
  std::vector<PeerAddress> others;
  for (const PeerAddress& voter : voters) {
    if (voter.id != self) others.push_back(voter);
  }
  return others;
}

const PeerAddress* Cluster::Find(NodeId voter) const {
  for (const PeerAddress& candidate : voters) {
    if (candidate.id == voter) return &candidate;
  }
  return nullptr;
}

Cluster ClusterAsOf(Cluster cluster, const raft::Configuration& configuration) {
  replica::Membership members;
  if (!configuration.members.empty() && replica::DecodeMembership(configuration.members, members)) {
    cluster.SetMembers(std::move(members));
  }
  return cluster;
}

void Cluster::SetMembers(replica::Membership now) {
  members = std::move(now);
  voters.clear();
  for (const replica::Member& member : members.members) {
    const auto url = api::ParseUrl("peer", member.peer_urls.front());
    if (!url.ok()) continue;
    voters.push_back(
        {member.id, member.name, url->host, url->port, api::AlternatesTo(*url, member.peer_urls)});
  }
}

namespace {

Cluster ClusterWith(const process::Joined& identity) {
  Cluster cluster;
  cluster.id = cluster.files_id = identity.cluster_id;
  cluster.self = identity.self;
  cluster.SetMembers(identity.members);
  return cluster;
}

const replica::Member* MemberNamed(const replica::Membership& members, const std::string& name) {
  for (const replica::Member& member : members.members) {
    if (member.name == name) return &member;
  }
  return nullptr;
}

// Until its first start, a restored directory can become any member of its cluster.
StatusOr<Cluster> RestoredCluster(const VoterOptions& options, process::Joined identity) {
  if (const auto* named = MemberNamed(identity.members, options.flags.name))
    identity.self = named->id;
  if (identity.self != NodeId()) return ClusterWith(identity);
  return MakeStatus(StatusCode::kInvalidArgument,
                    fmt::format("the --initial-cluster that {} was restored with has no member "
                                "named {}: set --name to one of its members",
                                options.data_dir, options.flags.name));
}

// For a directory with a log and no `joined` file, as older releases wrote it for founders.
StatusOr<Cluster> UnrecordedCluster(const VoterOptions& options, io::Disk& disk,
                                    const process::Restored& restored,
                                    const process::Joined& by_flags) {
  const std::string folder = options.member_dir();
  COPPICE_ASSIGN_OR_RETURN(auto owner, Directories::OwnerOf(disk, folder));
  const bool has_directories = owner.has_value();
  if (!owner) {
    COPPICE_ASSIGN_OR_RETURN(const wal::Owner of_log, wal::ReadOwner(disk, folder + "/wal"));
    owner = Directories::Owner{of_log.cluster_id, NodeId(of_log.node_id)};
  }
  if (*owner == Directories::Owner{by_flags.cluster_id, by_flags.self})
    return ClusterWith(by_flags);
  const bool founded_alone =
      restored.ClusterId(process::ClusterId({owner->voter})) == owner->cluster_id;
  if (!has_directories && !founded_alone) return Directories::MissingFrom(folder);
  replica::Member self{owner->voter, options.flags.name};
  self.directory = replica::kFirstDirectory;
  for (const api::Url& url : options.advertise_peer_urls) self.peer_urls.push_back(url.ToString());
  process::Joined identity{replica::kFirstDirectory, owner->cluster_id, owner->voter, {}};
  identity.members.members.push_back(std::move(self));
  Cluster cluster = ClusterWith(identity);
  cluster.by_files = true;
  return cluster;
}

StatusOr<Cluster> FoundersCluster(const VoterOptions& options, io::Disk& disk,
                                  const std::optional<process::Joined>& recorded) {
  const std::string folder = options.member_dir();
  COPPICE_ASSIGN_OR_RETURN(const auto restored, process::Restored::Load(disk, folder));
  process::Joined by_flags =
      process::FounderIdentity(options.initial_cluster, options.cluster_token, options.flags.name);
  by_flags.cluster_id = restored.ClusterId(by_flags.cluster_id);
  if (recorded && recorded->founder()) {
    // Flags that yield the same IDs may still rename members or switch their URLs to https.
    if (by_flags.cluster_id == recorded->cluster_id && by_flags.self == recorded->self &&
        by_flags.self != NodeId()) {
      return ClusterWith(by_flags);
    }
    COPPICE_ASSIGN_OR_RETURN(const auto owner, Directories::OwnerOf(disk, folder));
    if (owner || !restored.awaits_start()) return ClusterWith(*recorded);
    if (!options.force_new_cluster) return RestoredCluster(options, *recorded);
  } else if (HasLog(disk, folder)) {
    return UnrecordedCluster(options, disk, restored, by_flags);
  } else if (recorded && by_flags.members.members.size() == 1) {
    return MakeStatus(
        StatusCode::kFailedPrecondition,
        fmt::format(
            "this voter has not finished joining its cluster: start it with --initial-cluster and "
            "--initial-cluster-state existing, or remove {} to start a new cluster",
            options.data_dir));
  }
  COPPICE_RETURN_IF_ERROR(
      process::PeerUrlsOf(options.initial_cluster, options.flags.name).status());
  return ClusterWith(by_flags);
}

bool HasPeerAddress(const replica::Member& member, const api::Url& url) {
  return std::any_of(
      member.peer_urls.begin(), member.peer_urls.end(),
      [&url](const std::string& known) { return known.ends_with("//" + url.Authority()); });
}

}  // namespace

bool HasLog(io::Disk& disk, const std::string& folder) {
  return process::HoldsWal(disk, folder + "/wal");
}

StatusOr<Cluster> ClusterOf(const VoterOptions& options, io::Disk& disk) {
  const std::string folder = options.member_dir();
  COPPICE_ASSIGN_OR_RETURN(const Forced forced, LoadForced(disk, folder));
  if (forced.cluster_id != 0) {
    Cluster cluster;
    cluster.id = forced.cluster_id;
    cluster.files_id = forced.files_cluster;
    cluster.replaced = forced.replaced_cluster;
    cluster.self = forced.self;
    cluster.SetMembers(forced.members);
    return cluster;
  }
  COPPICE_ASSIGN_OR_RETURN(const auto joined, process::LoadJoined(disk, folder));
  if (joined && joined->cluster_id != 0 && !joined->founder()) return ClusterWith(*joined);
  return FoundersCluster(options, disk, joined);
}

Status RecordIdentity(io::Disk& disk, const std::string& folder, const Cluster& cluster) {
  if (cluster.by_files || cluster.replaced != 0) return OkStatus();
  COPPICE_ASSIGN_OR_RETURN(const auto recorded, process::LoadJoined(disk, folder));
  const process::Joined identity{replica::kFirstDirectory, cluster.id, cluster.self,
                                 cluster.members};
  const bool was_added = recorded && recorded->cluster_id != 0 && !recorded->founder();
  if (was_added || recorded == identity) return OkStatus();
  return process::SaveJoined(disk, folder, identity);
}

StatusOr<bool> HasToJoin(const VoterOptions& options, io::Disk& disk) {
  const std::string folder = options.member_dir();
  if ((!options.joins && !options.rejoin) || HasLog(disk, folder)) return false;
  // A running cluster's log must not be applied on top of a backup's keys.
  COPPICE_ASSIGN_OR_RETURN(const auto restored, process::Restored::Load(disk, folder));
  if (restored.awaits_start()) return false;
  COPPICE_ASSIGN_OR_RETURN(const auto joined, process::LoadJoined(disk, folder));
  if (!options.joins) return joined && joined->cluster_id == 0;
  if (!joined || joined->cluster_id == 0) return true;
  if (!joined->founder()) return false;
  // A founder that was never admitted may have been replaced with `member add` meanwhile.
  COPPICE_ASSIGN_OR_RETURN(const auto found,
                           Directories::Load(disk, folder, {joined->cluster_id, joined->self}));
  return !found || found->stage() == Directories::Stage::kAsking;
}

bool LeavesOutdatedDirectory(const VoterOptions& options, io::Disk& disk) {
  return options.rejoin && !options.force_new_cluster && IsMarkedOutdated(disk, options.data_dir);
}

bool HasIdentity(const VoterOptions& options, io::Disk& disk) {
  if (LeavesOutdatedDirectory(options, disk)) return false;
  const std::string folder = options.member_dir();
  if (HasLog(disk, folder) || process::NeedsWal(disk, options.data_dir).value_or(false))
    return true;
  // Files that cannot be read are reported when the directory is opened.
  const auto joined = process::LoadJoined(disk, folder).value_or(std::nullopt);
  return joined && joined->cluster_id != 0 && !HasToJoin(options, disk).value_or(false);
}

Status CheckFlagsAgainstMembers(const VoterOptions& options, NodeId self,
                                const replica::Membership& members) {
  const replica::Member* const own = members.Find(self);
  if (own == nullptr || own->name.empty()) return OkStatus();  // It is still catching up.
  if (own->name != options.flags.name) {
    if (MemberNamed(members, options.flags.name) != nullptr) {
      return MakeStatus(
          StatusCode::kFailedPrecondition,
          fmt::format("{0} is the data directory of member {1}, but --name {2} is another member: "
                      "correct --name or --data-dir. If the data of {2} is lost, replace that "
                      "member (`member remove`, then `member add`)",
                      options.data_dir, own->name, options.flags.name));
    }
    COPPICE_LOG(kWarn, "ignoring --name {}: {} belongs to member {}", options.flags.name,
                options.data_dir, own->name);
  }
  if (!options.initial_urls_given) return OkStatus();
  for (const auto& [name, url] : options.initial_cluster) {
    const replica::Member* const member =
        name == options.flags.name ? own : MemberNamed(members, name);
    if (url.Wildcard() || (member != nullptr && HasPeerAddress(*member, url))) continue;
    COPPICE_LOG(kWarn,
                "ignoring {}={} from the flags: the members come from {}, and --initial-* applies "
                "to the first start only. Use `member add` or `member update` to change them",
                name, url.ToString(), options.data_dir);
  }
  return OkStatus();
}

}  // namespace coppice::voter
