#pragma once

#include <cstdint>
#include <optional>

#include "common/base/entry.h"
#include "common/base/status.h"
#include "common/io/disk/disk.h"
#include "common/mvcc/store.h"
#include "common/replica/membership.h"
#include "voter/membership/cluster.h"
#include "voter/membership/forced_file.h"
#include "voter/options.h"
#include "voter/raft/types.h"
#include "voter/wal/wal.h"

namespace coppice::voter {

// NewCluster carries out --force-new-cluster: a voter whose cluster has lost its quorum for good
// becomes the only member of a new cluster, with all that its own log and state have. The new
// cluster has another id, so that nothing of the old one takes it for its own
// (docs/internals/adr/0027-new-clusters.md).
//
// First the file `forced` names the new cluster, then the log gets its configuration, and then the
// revision is raised above those of the lost writes. A start that was killed on the way is
// completed by the next one, with or without the flag.
//
// Thread: main's, while the voter opens its directory, before anything is served.
class NewCluster {
 public:
  // `options` and `disk` outlive it.
  NewCluster(const VoterOptions& options, io::Disk& disk) : options_(options), disk_(disk) {}

  // Before the log is opened or made: notes whether this start has the flag, and finds out whether
  // that counts.
  Status TakeFlag();
  bool due() const { return due_; }
  // If it does, or if a start before this one was interrupted: makes `cluster` the new one, and
  // appends its configuration to the log and to `boot`. `new_id` is random. FailedPrecondition:
  // this voter's log says that it was removed; nothing was changed.
  Status Make(std::uint64_t new_id, Cluster& cluster, raft::BootState& boot, wal::Wal& wal,
              mvcc::Store& store);
  // Whether Make has applied the whole log and emptied it. The store must then be opened again, and
  // of `boot` only the hard state and the last index still hold.
  bool emptied_log() const { return emptied_log_; }

 private:
  Status Begin(std::uint64_t new_id, const Cluster& cluster, const raft::BootState& boot);
  Status Bump(wal::Wal& wal, mvcc::Store& store);

  const VoterOptions& options_;
  io::Disk& disk_;
  Forced forced_;
  bool due_ = false;
  bool emptied_log_ = false;
};

// The members of the cluster that `self` begins alone, when these were those before. Nothing if
// they say that it was removed.
std::optional<replica::Membership> MembersAlone(const replica::Membership& before,
                                                const replica::Member& self);
// Those of the newest configuration, committed or not.
replica::Membership NewestMembers(const raft::BootState& boot);
// Appends to `boot` the entry that makes these the members, in a new term that `self` has voted in.
// It, and what was in the log before, is committed once `self` leads.
EntryPtr AppendMembers(const replica::Membership& members, NodeId self, raft::BootState& boot);

}  // namespace coppice::voter
