#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "common/base/ids.h"
#include "common/base/status.h"
#include "common/io/disk/disk.h"
#include "common/links/link.h"
#include "common/replica/membership.h"
#include "voter/options.h"
#include "voter/raft/types.h"

namespace coppice::voter {

struct PeerAddress {
  NodeId id;
  std::string name;
  std::string host;
  std::uint16_t port = 0;
  std::vector<io::HostPort> alternates = {};  // of its other peer URLs

  links::Link::Options LinkFor(io::ConnectionClass connection_class) const {
    return {.host = host,
            .port = port,
            .connection_class = connection_class,
            .alternates = alternates,
            .node_id = id.value()};
  }
  bool operator==(const PeerAddress&) const = default;
};

// Which cluster a voter belongs to, and who is in it.
struct Cluster {
  std::uint64_t id = 0;
  // What the directory's own files call it: that cluster's id for which they were made.
  std::uint64_t files_id = 0;
  // The one whose place it took when this voter was made a new cluster (NewCluster); 0: none.
  std::uint64_t replaced = 0;
  // The directory has its IDs but no recorded members, and the flags describe another cluster.
  // `members` has this voter alone until they are recovered (voter/bootstrap/recover_members.h).
  bool by_files = false;
  NodeId self;
  replica::Membership members;
  std::vector<PeerAddress> voters;  // where they all are, this one and Raft learners included

  void SetMembers(replica::Membership now);
  std::vector<PeerAddress> Others() const;
  const PeerAddress* Find(NodeId voter) const;  // null: no voter of this cluster
};

// Returns `cluster` with the members of the configuration. One without any has the first members.
Cluster ClusterAsOf(Cluster cluster, const raft::Configuration& configuration);

// The cluster that the data directory belongs to or, at a first start, the one that the --initial-*
// flags describe. A cluster restored from a backup has an ID of its own (process::Restored), and so
// has one made by --force-new-cluster (Forced). Changes nothing.
StatusOr<Cluster> ClusterOf(const VoterOptions& options, io::Disk& disk);
// Records a founding member's identity in `folder`, which the caller has locked. Does nothing if
// the identity is already recorded.
Status RecordIdentity(io::Disk& disk, const std::string& folder, const Cluster& cluster);

// Whether this start sets an outdated directory aside, to rejoin as if the disk had been lost.
bool LeavesOutdatedDirectory(const VoterOptions& options, io::Disk& disk);
// Whether this voter was added to a running cluster, or has begun to rejoin one, and has yet to
// learn its ID from it.
StatusOr<bool> HasToJoin(const VoterOptions& options, io::Disk& disk);
// Whether the data directory, and not the --initial-* flags, says who this voter is.
bool HasIdentity(const VoterOptions& options, io::Disk& disk);
// Compares the flags with the current `members`. Fails if --name is another member's: two processes
// on copies of one directory would vote twice. Logs the differences that are ignored.
Status CheckFlagsAgainstMembers(const VoterOptions& options, NodeId self,
                                const replica::Membership& members);

// Whether the directory `folder` of a voter has a log.
bool HasLog(io::Disk& disk, const std::string& folder);

// Is there once this voter knows that it was removed from the cluster.
inline std::string RemovedFile(const std::string& data_dir) {
  return data_dir + "/member/removed";
}

}  // namespace coppice::voter
