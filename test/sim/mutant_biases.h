#pragma once

#include <algorithm>
#include <initializer_list>

#include "test/sim/plan.h"

// Changes to a plan that make a rare condition likely, for the mutants that need one (mutants.cc).
namespace coppice::sim {

// These faults alone, so often, and the same members all the time.
inline void Only(Plan& plan, std::initializer_list<FaultKind> kinds, Micros interval) {
  plan.faults = {};
  plan.spare_voters = 0;
  for (const FaultKind kind : kinds) {
    plan.faults[static_cast<std::size_t>(kind)] = true;
    plan.intervals[static_cast<std::size_t>(kind)] = interval;
  }
}

// New leaders whose commit index lags, as they lost the old one in the middle of writes.
inline void ManyLeaders(Plan& plan) {
  Only(plan,
       {FaultKind::kIsolate, FaultKind::kPartition, FaultKind::kOneWay, FaultKind::kPause,
        FaultKind::kReset, FaultKind::kKill},
       1500 * kMillisecond);
  plan.voters = 3 + 2 * static_cast<int>(plan.seed % 2);
  plan.operations_per_second = 150;
  plan.latency = 5 * kMillisecond;
  plan.jitter = 5 * kMillisecond;
}

// Many open streams, while leaders are lost for short and for long times.
inline void StreamsInElections(Plan& plan) {
  Only(plan, {FaultKind::kIsolate, FaultKind::kKill}, 2 * kSecond);
  plan.voters = 3;
  plan.learners = plan.proxies = 1;
  plan.learner_parents = {-1};
  plan.stream_probes = 6;
}

// Rounds that are asked anew while the first answer is on its way.
inline void SlowRounds(Plan& plan) {
  Only(plan, {FaultKind::kSlowLink, FaultKind::kPause}, 700 * kMillisecond);
  plan.operations_per_second = 200;
}

// Voters that lose their power while one write waits for the sync of another.
inline void DyingInSync(Plan& plan) {
  Only(plan, {FaultKind::kSlowDisk, FaultKind::kPowerLoss}, 600 * kMillisecond);
  plan.threads = 3;
  plan.voters = 3;
  plan.learners = 0;
  plan.operations_per_second = 150;
}

// The same at the very start of a lone voter's sync: a simulated sync is durable once it has begun.
inline void AloneDyingInSync(Plan& plan) {
  DyingInSync(plan);
  Only(plan, {FaultKind::kSlowDisk, FaultKind::kDieInDisk}, 600 * kMillisecond);
  plan.voters = 1;
}

// Processes that stand still between reading their clock and taking their input.
inline void Pauses(Plan& plan) {
  Only(plan, {FaultKind::kPause}, 300 * kMillisecond);
  plan.operations_per_second = 200;
  plan.hesitation = 0.5;
  plan.hesitation_max = 5 * kMillisecond;
}

// Damaged logs whose entries the store has not flushed yet.
inline void DamagedLogs(Plan& plan) {
  Only(plan, {FaultKind::kBitFlip}, kSecond);
  plan.voters = 3 + 2 * static_cast<int>(plan.seed % 2);
  plan.flush_chance = 0;
  plan.tuning.flush_interval = 600 * kSecond;
  plan.tuning.flush_bytes = 64U << 20;
  plan.wal_segment_bytes = 4U << 20;
}

// Answers that are lost on their way to a proxy.
inline void LostConnections(Plan& plan) {
  Only(plan, {FaultKind::kReset, FaultKind::kKill}, 800 * kMillisecond);
  plan.operations_per_second = 150;
  plan.latency = 20 * kMillisecond;
}

// Clients that ask one proxy for the same while its one learner answers late, and others write.
inline void OneLateLearner(Plan& plan) {
  Only(plan, {FaultKind::kSlowLink}, 500 * kMillisecond);
  plan.learners = 1;
  plan.learner_parents = {-1};
  plan.proxies = 1;
  plan.clients = 20;
  plan.operations_per_second = 400;
  plan.latency = 500;
  plan.jitter = 500;
}

// Watchers that do not read, in every seed.
inline void FullWatchers(Plan& plan) {
  plan.tuning.event_limits.reset();
  Only(plan, {}, 0);
  plan.stalled_watchers = 2;
  plan.healed_for = 22 * kSecond;
  plan.latency = 200;
  plan.jitter = 100;
}

// Reads that find no room at the one voter there is, also in the end, when all must be answered.
inline void NoRoom(Plan& plan) {
  Only(plan, {}, 0);
  plan.voters = 1;
  plan.learners = 0;
  plan.proxies = 1;
  plan.clients = 20;
  plan.operations_per_second = 400;
  plan.latency = 5 * kMillisecond;
  plan.tuning.read_grant = {.first = 1, .min = 1, .max = 1};
  plan.healed_for = 22 * kSecond;
}

// Small grants spread each connection's reads over nodes, of which some get the log late.
inline void SpreadReads(Plan& plan) {
  OneLateLearner(plan);
  plan.voters = 3;
  plan.learners = 2;
  plan.learner_parents = {-1, 0};
  plan.operations_per_second = 800;
  plan.latency = 2 * kMillisecond;
  plan.tuning.read_grant = {.first = 1, .min = 1, .max = 1};
  plan.faults_for = 10 * kSecond;
  plan.healed_for = 2 * kSecond;
}

// Followers that do not know yet what was acknowledged.
inline void LateFollowers(Plan& plan) {
  Only(plan, {FaultKind::kSlowLink}, 700 * kMillisecond);
  plan.voters = 5;
  plan.learners = 0;
  plan.operations_per_second = 200;
  plan.tuning.read_grant = {.first = 1, .min = 1, .max = 2};
}

// Leaders that stand still, or are cut off, with writes that they have sent to the others.
inline void SilentLeaders(Plan& plan) {
  Only(plan, {FaultKind::kPause, FaultKind::kIsolate}, 2 * kSecond);
  plan.voters = 3;
  plan.learners = 0;
  plan.operations_per_second = 200;
  plan.latency = 10 * kMillisecond;
  plan.jitter = 5 * kMillisecond;
}

// Watches of the past that are opened soon after a compaction, through proxies that may not know
// it.
inline void ManyCompactions(Plan& plan) {
  Only(plan, {FaultKind::kPause, FaultKind::kSlowLink}, 1 * kSecond);
  plan.learners = std::max(plan.learners, 3);
  plan.learner_parents.assign(static_cast<std::size_t>(plan.learners), -1);
  plan.proxies = 3;
  plan.clients = 12;
  plan.operations_per_second = 200;
}

// Many watches that start below a compaction.
inline void QuietWatches(Plan& plan) {
  Only(plan, {}, 0);
  plan.clients = 12;
  plan.operations_per_second = 100;
}

inline void TinyDeleteTables(Plan& plan) {
  QuietWatches(plan);
  plan.tuning.delete_table_bytes = 0;
}

inline void LostDeleteTables(Plan& plan) {
  QuietWatches(plan);
  Only(plan, {FaultKind::kStop}, 500 * kMillisecond);
  plan.rocksdb = false;
  plan.loses_delete_tables = true;
}

// Commands that are applied beside the loop, all but the plainest.
inline void LargeCommands(Plan& plan) {
  Only(plan, {}, 0);
  plan.tuning.apply_keys = 2;
  plan.operations_per_second = 200;
}

// Leaders that stand still for longer than an election takes, and many leases.
inline void PausedLeaders(Plan& plan) {
  const int spares = plan.spare_voters;
  Only(plan, {FaultKind::kPause}, 300 * kMillisecond);
  plan.spare_voters = spares;
  plan.voters = 3;
  plan.learners = 0;
  plan.proxies = 1;
  plan.heartbeat = 50 * kMillisecond;
  plan.election_timeout = 500 * kMillisecond;
  plan.clients = plan.lease_holders = 30;
  plan.operations_per_second = 40;
}

// Voters that lose their power soon after they took over another one's state, or cut their log.
inline void ManySnapshots(Plan& plan) {
  Only(plan, {FaultKind::kKill, FaultKind::kPowerLoss, FaultKind::kDieInDisk}, 1500 * kMillisecond);
  plan.voters = 3;
  plan.log_entries_kept = 0;
  plan.wal_segment_bytes = 2U << 10;
  plan.tuning.flush_interval = 1 * kSecond;
  plan.operations_per_second = 200;
}

// Values that are on disk only.
inline void NoValues(Plan& plan) {
  Only(plan, {}, 0);
  plan.value_cache = 1;
  plan.tuning.value_min = 1;
}

// Many snapshots of rows, which no file's checksum protects.
inline void RowSnapshots(Plan& plan) {
  ManySnapshots(plan);
  plan.snapshot_files = false;
}

// Snapshots one after the other, in small parts, whose sources die.
inline void LostSources(Plan& plan) {
  RowSnapshots(plan);
  Only(plan, {FaultKind::kKill, FaultKind::kPause}, 1500 * kMillisecond);
  plan.tuning.state_part_bytes = 512;
  plan.latency = 2 * kMillisecond;
  plan.jitter = 0;
}

// The same with many fetchers and few other faults, so that a source returns with a newer state.
inline void ReturningSources(Plan& plan) {
  LostSources(plan);
  Only(plan, {FaultKind::kKill, FaultKind::kPause, FaultKind::kWipe}, 4 * kSecond);
  plan.learners = 3;
  plan.learner_parents = {-1, -1, -1};
  plan.tuning.tail_window_bytes = 1U << 10;
}

// A voter that misses heartbeats but no writes, so that its log could win an election.
inline void DeafFollower(Plan& plan) {
  Only(plan, {FaultKind::kOneWay}, kSecond);
  plan.voters = 3;
  plan.learners = plan.lease_holders = plan.stalled_watchers = 0;
  plan.operations_per_second = 1;
}

// Members that change all the time, while processes die.
inline void ManyMembers(Plan& plan) {
  Only(plan, {FaultKind::kKill, FaultKind::kWipe, FaultKind::kIsolate}, 3 * kSecond);
  plan.voters = 3;
  plan.spare_voters = 2;
}

// Voters that lose their volumes, and no other fault.
inline void LostVolumes(Plan& plan) {
  Only(plan, {}, 0);
  AddVolumeLoss(plan);
}

// Voters that learn of other members by a snapshot.
inline void MembersBySnapshot(Plan& plan) {
  ManySnapshots(plan);
  plan.spare_voters = 2;
}

// Rights that change all the time, while users write through one proxy and lagging nodes.
inline void ManyRevocations(Plan& plan) {
  Only(plan, {FaultKind::kSlowLink, FaultKind::kPause}, 1 * kSecond);
  plan.auth = {.on = true,
               .enable_after = 3 * kSecond,
               .change_pause = 100 * kMillisecond,
               .request_pause = 50 * kMillisecond};
  plan.voters = 3;
  plan.learners = plan.proxies = 1;
  plan.learner_parents = {-1};
  plan.threads = 1;
  plan.latency = 5 * kMillisecond;
  plan.jitter = 1 * kMillisecond;
}

// New leaders, while holders that cannot hear of them have leases of the old one.
inline void DeposedGrantors(Plan& plan) {
  Only(plan, {FaultKind::kDepose}, 3 * kSecond);
  plan.voters = 3;
  plan.read_leases.writes_per_duration = 4;
}

// Grants that arrive late and recalls that do not, with clocks that use up the margin.
inline void LateGrants(Plan& plan) {
  Only(plan, {FaultKind::kLateGrants, FaultKind::kLostRecall}, kSecond);
  plan.intervals[static_cast<std::size_t>(FaultKind::kLostRecall)] = 60 * kSecond;
  plan.constant_skew = plan.rate_skew;
  plan.faults_for = 35 * kSecond;
}

// Holders that apply the log late, while key leases expire.
inline void LateHolders(Plan& plan) {
  Only(plan, {FaultKind::kLateGrants}, kSecond);
  plan.faults_for = 35 * kSecond;
}

// Recalls that are lost in a chain of relays.
inline void LostRecallsBelowRelays(Plan& plan) {
  Only(plan, {FaultKind::kLostRecall}, kSecond);
  plan.learners = 3;
  plan.learner_parents = {-1, 0, 1};
}

// Every write is pipelined, and events are soon read from the engine.
inline void Pipelined(Plan& plan) {
  plan.tuning.pipeline_threads = 1;
  plan.tuning.pipeline_entries = 1;
  plan.tuning.event_ring_bytes = 1;
  plan.operations_per_second = 200;
}

// Voters crash after they have dropped what their pipelined stores have flushed.
inline void PipelinedCrashes(Plan& plan) {
  ManySnapshots(plan);
  Pipelined(plan);
  plan.wal_segment_bytes = 1U << 10;
}

// Clients contend for a lock, and observe it.
inline void Locks(Plan& plan) {
  plan.lock_contenders = 3;
}

// Commits need a voter whose backlog is far above its budget.
inline void SlowVoterInTheQuorum(Plan& plan) {
  plan.voters = 3;
  AddLasting(plan);
  plan.lasting.slow_voter = 0;
  plan.lasting.slow_learner = -1;
  plan.lasting.apply_time = 3 * kSecond;
}

inline void SlowVoterOnAnAdvisedDisk(Plan& plan) {
  SlowVoterInTheQuorum(plan);
  LimitSlowVoters(plan, 6);
}

// That voter never skips ahead, so it stays many seconds behind.
inline void SlowHolderNode(Plan& plan) {
  SlowVoterInTheQuorum(plan);
  plan.log_entries_kept = UINT64_MAX;
}

inline void LoginCrowd(Plan& plan) {
  AddLasting(plan);
  plan.auth.on = true;
  plan.lasting.crowd = 40;
}

inline void LateRevocation(Plan& plan) {
  AddLasting(plan);
  plan.lasting.revokes_late = true;
}

inline void Caches(Plan& plan) {
  plan.caches = 3;
}

// Nodes keep answering their clients, while the others go on without them.
inline void CachesAtCutOffNodes(Plan& plan) {
  Caches(plan);
  Only(plan, {FaultKind::kPartition, FaultKind::kOneWay}, 2 * kSecond);
}

inline void Archives(Plan& plan) {
  plan.archives = plan.snapshot_files = true;
  plan.rocksdb = false;
}

}  // namespace coppice::sim
