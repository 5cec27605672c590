#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <utility>
#include <vector>

#include "common/api/urls.h"
#include "common/base/ids.h"
#include "common/base/time.h"
#include "common/node/requests/tuning.h"
#include "common/process/data_dir/initial_cluster.h"
#include "common/process/flags/flags.h"
#include "common/process/srv_peers.h"
#include "voter/attach/flags.h"
#include "voter/attach/options.h"
#include "voter/maintenance/auto_compactor.h"

namespace coppice::voter {

struct VoterOptions {
  process::CommonFlags flags;
  std::string data_dir;
  bool data_dir_is_default = false;  // --data-dir was not given
  bool has_identity = false;         // the data directory overrides the --initial-* flags
  bool initial_urls_given = false;   // false: initial_cluster only repeats the listen URLs
  std::string wal_dir;               // empty: the log stays where it is, at first in data_dir
  std::vector<api::Url> listen_peer_urls;
  std::vector<api::Url> advertise_peer_urls;
  std::vector<std::pair<std::string, api::Url>> initial_cluster;
  process::HostLookup look_up_host;  // null: peer URLs match only if they are spelled alike
  process::SrvRecords srv;           // they replace initial_cluster
  std::string cluster_token = "etcd-cluster";
  bool joins = false;   // --initial-cluster-state existing: it was added to a running cluster
  bool rejoin = false;  // with an empty directory, it asks the cluster to replace its member
  // How long a member must be silent before this voter, as leader, agrees to replace it.
  Micros replace_after = 60 * kSecond;
  bool force_new_cluster = false;          // its cluster has lost its quorum for good (NewCluster)
  Revision bump_revision = 1'000'000'000;  // what that adds to the revision; 0 keeps the history
  Micros heartbeat_interval = 100 * kMillisecond;
  Micros election_timeout = 1000 * kMillisecond;
  AutoCompactor::Options auto_compaction;
  attach::Flags attach_flags;
  attach::Options attach;                 // made of those, once there is a host
  bool initial_corrupt_check = false;     // compare keys with the other voters before serving
  Micros corrupt_check_interval = 0;      // of the leader's, by the clock; 0: never
  std::uint64_t quota_bytes = 2U << 30;   // etcd's default; 0 = that too
  int learners_max = 1;                   // Raft learners
  std::string store_compression = "lz4";  // mvcc::CompressionNamed
  node::Tuning tuning;
  std::uint64_t wal_segment_bytes = 64U << 20;
  // Of the log: what stays though the store has it on disk, for voters and learners that lag.
  std::uint64_t log_entries_kept = 100'000;
  std::uint64_t log_bytes_kept = 256U << 20;  // four times what a learner may have to read again
  std::size_t raft_window_bytes = 64U << 20;  // of the log, kept in memory

  std::string member_dir() const { return data_dir + "/member"; }
};

}  // namespace coppice::voter
