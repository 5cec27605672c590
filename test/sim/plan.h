#pragma once

#include <array>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/time.h"
#include "common/node/requests/tuning.h"
#include "common/replica/tail/zone_plan.h"
#include "proxy/pool/connection_plan.h"
#include "test/sim/ports.h"
#include "test/sim/regions.h"

namespace coppice::sim {

// What can go wrong. The numbers are part of command lines (--without) and never change.
enum class FaultKind : std::uint8_t {
  kKill = 0,         // a process is killed, and starts again
  kPowerLoss = 1,    // a machine loses its power: what was not synced is lost or torn
  kPause = 2,        // a process stands still (SIGSTOP)
  kPartition = 3,    // the hosts fall into two groups
  kOneWay = 4,       // one host does not reach another, which reaches it
  kIsolate = 5,      // one host is cut off
  kSlowLink = 6,     // the ways of one host take long, and little fits through
  kLoss = 7,         // packets are lost and sent again
  kReset = 8,        // connections break
  kClockJump = 9,    // a clock jumps forward
  kClockRate = 10,   // a clock runs fast or slow
  kDiskFull = 11,    // a disk has no space left
  kDiskError = 12,   // a write or a sync fails
  kBitFlip = 13,     // a log is damaged while its voter is down
  kSlowDisk = 14,    // syncs take long
  kDieInDisk = 15,   // a process dies within a disk operation
  kStop = 16,        // a process ends in order (SIGTERM)
  kWipe = 17,        // a learner or voter loses its data directory
  kStoreStall = 18,  // a state store takes nothing for a while: RocksDB's flushes are late
  kStutter = 19,     // a process is paused for most of every period, as under a CPU quota
  kSlowNode = 20,    // a process takes up all its input late
  // These are aimed at read leases (read_lease_faults.h).
  kLateGrants = 21,  // what other stores send to a holder takes a good part of the lease duration
  kLostRecall = 22,  // a holder is cut off just as a recall is sent to it
  kDepose = 23,      // the leader hands over, is cut off with some holders, or both
  kVolumeLoss = 24,  // a voter loses its data directory and rejoins by itself (volume_loss.h)
  kCount = 25,
};
constexpr int kFaultKinds = static_cast<int>(FaultKind::kCount);
std::string_view FaultName(FaultKind kind);

// A machine's clock.
struct ClockPlan {
  Time start = 0;
  std::int64_t ppm = 1'000'000;
};

// The lasting phase (lasting.h), and the limits that come with it.
struct LastingPlan {
  bool on = false;
  // The hosts that apply slowly from the first fault until everything is healed; -1: none.
  int slow_voter = -1;
  int second_slow_voter = -1;
  int slow_learner = -1;
  Micros apply_time = 0;  // of each job of their apply workers
  // The disk of a slow voter, as a multiple of its store; 0: unlimited. The manual advises 6.
  std::uint64_t disk_stores = 0;
  int crowd = 0;  // clients that keep retrying a wrong password
  Micros password_time = 0;
  bool revokes_late = false;            // as Patient::RevokeLate
  std::size_t client_bytes = SIZE_MAX;  // that clients may make a node hold

  bool AppliesSlowly(int host) const {
    return host == slow_voter || host == second_slow_voter || host == slow_learner;
  }
};

// What a seed says: the cluster, the network, the clients, and which faults when.
struct Plan {
  std::uint64_t seed = 0;
  int voters = 3;
  int learners = 0;
  int proxies = 1;
  int clients = 3;
  std::vector<int> learner_parents;  // of each: another learner before it, or -1: voters
  Micros heartbeat = 100 * kMillisecond;
  Micros election_timeout = 1000 * kMillisecond;
  int threads = 1;  // of each process
  Micros latency = 200;
  Micros jitter = 100;
  Regions regions;  // their distances add to `latency`
  double hesitation = 0.05;
  Micros hesitation_max = 200;
  node::Tuning tuning;
  proxy::ConnectionPlanOptions connections;
  std::int64_t relay_fan_out = replica::kRelayFanOut;
  std::uint64_t wal_segment_bytes = 256U << 10;
  std::size_t raft_window_bytes = 64U << 10;
  std::uint64_t log_entries_kept = UINT64_MAX;
  Micros corrupt_check_interval = 0;  // of the leader, who compares all voters' keys; 0: never
  double flush_chance = 0;            // of a batch, by the store itself
  Micros watch_progress_interval = 600 * kSecond;
  std::uint64_t value_cache = 0;  // bytes of values in memory; 0: all
  bool snapshot_files = true;     // else snapshots are sent as rows
  bool archives = false;          // two learners do, if they have such files in memory
  bool rocksdb = false;           // the real one; else rows in memory
  // Every second opening of a store finds no delete table, as after an upgrade or a restore.
  bool loses_delete_tables = false;
  double operations_per_second = 60;
  std::array<bool, kFaultKinds> faults{};
  std::array<Micros, kFaultKinds> intervals{};  // mean time between two of a kind
  std::int64_t rate_skew = 50'000;              // of kClockRate at most, in ppm
  std::int64_t constant_skew = 0;  // if set, most clocks are always off by this much, in ppm
  Micros warm_up = 5 * kSecond;
  Micros faults_for = 35 * kSecond;
  Micros healed_for = 8 * kSecond;
  Micros settle_max = 60 * kSecond;
  bool awaits_shape = false;  // of the learners' tree, at the very end (quiet.h)
  // Watch streams that nobody reads from some time after healing until the end, each beside one
  // that is read, while clients write much (W13). Then `healed_for` is long enough to judge.
  int stalled_watchers = 0;
  int lease_holders = 2;    // of the clients
  int lock_contenders = 0;  // likewise
  int caches = 0;           // likewise
  int stream_probes = 2;    // long-lived streams of each kind (streams.h)
  int spare_voters = 0;     // machines that are added to the cluster, where others are removed
  Micros replace_after = 60 * kSecond;  // the silence after which a leader replaces a member
  AuthOptions auth;
  ReadLeaseOptions read_leases;
  LastingPlan lasting;

  ClockPlan ClockOf(int host) const;
  WorkloadOptions OptionsOfWorkload() const;
  // In true time, from a revision's first acknowledgement until it has reached every client that
  // reads, while nothing is wrong: generous, as it says whether anybody waits for a slow watcher.
  Micros DeliveryMax() const;
  bool Has(FaultKind kind) const { return faults[static_cast<std::size_t>(kind)]; }
  // Nothing disturbs the cluster: no faults, membership changes or interrupted snapshots.
  bool Faultless() const;
  std::string ToString() const;
};

// What `--shrink` changes in a plan: -1 leaves it as the seed says.
struct PlanChanges {
  std::uint32_t fault_kinds_off = 0;  // bits by FaultKind
  int voters = -1;
  int learners = -1;
  int proxies = -1;
  int clients = -1;
  int spares = -1;
  int auth = -1;         // 0 or 1
  int regions = -1;      // 1 to Regions::kCountMax
  int slow_nodes = -1;   // 0 or 1: both kStutter and kSlowNode
  int pipeline = -1;     // 0 or 1
  int read_leases = -1;  // 0, or 1: a small, short run that has little but that scenario
  int rejoin = -1;       // 0 or 1: kVolumeLoss
  int lasting = -1;      // 0 or 1
  int caches = -1;       // 0 or 1
};
// Adds kVolumeLoss to a plan, and drops the faults that need an operator.
void AddVolumeLoss(Plan& plan);
// Adds a lasting phase to a plan whose numbers of nodes are final. Its members no longer change.
void AddLasting(Plan& plan);
// Gives its slow voters disks of that size, and buffers in proportion.
void LimitSlowVoters(Plan& plan, std::uint64_t disk_stores);
Plan MakePlan(std::uint64_t seed, const PlanChanges& changes);

}  // namespace coppice::sim
