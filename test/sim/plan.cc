#include "test/sim/plan.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/base/rng.h"

namespace coppice::sim {
namespace {

constexpr std::string_view kNames[kFaultKinds] = {
    "kill",        "power-loss",  "pause",       "partition",   "one-way",
    "isolate",     "slow-link",   "loss",        "reset",       "clock-jump",
    "clock-rate",  "disk-full",   "disk-error",  "bit-flip",    "slow-disk",
    "die-in-disk", "stop",        "wipe",        "store-stall", "stutter",
    "slow-node",   "late-grants", "lost-recall", "depose",      "volume-loss",
};

constexpr int kDepthMax = 3;
constexpr std::int64_t kReadLeaseSkewMax = 100'000;  // ppm: the documented bound of the guarantee
constexpr Micros kHealedForStalls = 22 * kSecond;
// A client that reads gets 64 KiB in a round trip: above this its own way would be too narrow.
constexpr Micros kRoundTripForStalls = 20 * kMillisecond;

// Each part of a plan has a stream of its own: one that changes does not shift the others.
enum Stream : std::uint64_t {
  kSizes = 1,
  kTree,
  kTimes,
  kNetwork,
  kSizesOfStores,
  kFaults,
  kClocks,
  kRocksDb,
  kStalls,
  kStoreStalls,
  kUnapplied,
  kLargeCommands,
  kReads,
  kConnections,
  kLogKept,
  kMembers,
  kStateParts,
  kComparisons,
  kValues,
  kAuth,
  kRegions,
  kSlowNodes,
  kReadLeases,
  kConstantSkew,
  kFocus,
  kVolumeLoss,
  kRejoinTimes,
  kEventMemory,
  kSnapshotFiles,
  kPipeline,
  kLocks,
  kFleet,
  kArchives,
  kLasting,
  kLastingParts,
  kDeleteTable,
  kSlowVoters,
  kCaches,
};

void DrawTree(Plan& plan, double share_at_voters) {
  Rng rng(plan.seed, kTree);
  std::vector<int> depth;
  for (int i = 0; i < plan.learners; ++i) {
    const int parent = rng.Chance(share_at_voters)
                           ? -1
                           : static_cast<int>(rng.Below(static_cast<std::uint64_t>(i) + 1)) - 1;
    const int below = parent < 0 ? 0 : depth[static_cast<std::size_t>(parent)];
    plan.learner_parents.push_back(below >= kDepthMax ? -1 : parent);
    depth.push_back(below >= kDepthMax || parent < 0 ? 1 : below + 1);
  }
}

void DrawTimes(Plan& plan) {
  Rng rng(plan.seed, kTimes);
  plan.heartbeat = rng.Between(50, 150) * kMillisecond;
  plan.election_timeout = plan.heartbeat * rng.Between(5, 12);
  plan.threads = rng.Chance(0.15) ? 3 : 1;
  plan.hesitation = rng.Chance(0.5) ? 0.02 : 0.3;
  plan.hesitation_max = rng.Chance(0.8) ? 200 : 20 * kMillisecond;
  plan.operations_per_second = static_cast<double>(rng.Between(30, 100));
}

void DrawNetwork(Plan& plan) {
  Rng rng(plan.seed, kNetwork);
  const std::uint64_t kind = rng.Below(10);
  plan.latency = kind < 6 ? rng.Between(50, 500) : rng.Between(500, kind < 9 ? 5000 : 30'000);
  plan.jitter = rng.Between(0, plan.latency);
}

void DrawStores(Plan& plan) {
  Rng rng(plan.seed, kSizesOfStores);
  plan.tuning.flush_interval = rng.Between(1, 20) * kSecond;
  plan.tuning.flush_bytes = rng.Chance(0.5) ? 64U << 20 : 16U << 10;
  plan.tuning.tail_window_bytes = rng.Chance(0.5) ? 4U << 10 : 1U << 20;
  plan.tuning.event_ring_bytes = rng.Chance(0.5) ? 4U << 10 : 1U << 20;
  plan.wal_segment_bytes = rng.Chance(0.5) ? 16U << 10 : 1U << 20;
  plan.raft_window_bytes = rng.Chance(0.5) ? 4U << 10 : 1U << 20;
  plan.flush_chance = rng.Chance(0.5) ? 0 : 0.02;
  plan.tuning.unapplied_bytes = Rng(plan.seed, kUnapplied).Chance(0.5) ? 4U << 10 : 64U << 20;
  plan.tuning.apply_keys = Rng(plan.seed, kLargeCommands).Chance(0.5) ? 4 : 1000;
  Rng deletes(plan.seed, kDeleteTable);
  if (deletes.Chance(0.6)) plan.tuning.delete_table_bytes = deletes.Below(300);
  plan.loses_delete_tables = deletes.Chance(0.3);
  plan.rocksdb = Rng(plan.seed, kRocksDb).Chance(0.02);
  plan.tuning.watch_response_bytes = rng.Chance(0.5) ? 400 : 2U << 20;
  if (plan.seed % 2 == 0) plan.tuning.watch_proof_work = 1;
  plan.watch_progress_interval = rng.Chance(0.5) ? 2 * kSecond : 600 * kSecond;
}

// In a third of the worlds writes are pipelined: all of them, or only batches of two or more.
void DrawPipeline(Plan& plan, int wanted) {
  Rng rng(plan.seed, kPipeline);
  const bool drawn = rng.Chance(0.33);
  if (wanted < 0 ? !drawn : wanted == 0) return;
  plan.tuning.pipeline_threads = 1;
  plan.tuning.pipeline_entries = rng.Chance(0.5) ? 1 : 2;
}

// In half the worlds voters drop what their stores have, so that who lags gets a snapshot.
void DrawLogKept(Plan& plan) {
  Rng rng(plan.seed, kLogKept);
  if (rng.Chance(0.5)) return;
  plan.log_entries_kept = rng.Chance(0.5) ? 0 : rng.Below(200);
  plan.wal_segment_bytes = 4U << 10;
  plan.tuning.flush_interval = rng.Between(1, 4) * kSecond;
  // Of some ten thousand bytes: so a connection, or a source, is lost in the middle.
  plan.tuning.spool_file_bytes = 64;
  plan.snapshot_files = Rng(plan.seed, kSnapshotFiles).Chance(0.7);
  plan.archives = Rng(plan.seed, kArchives).Chance(0.4);
  if (Rng(plan.seed, kStateParts).Chance(0.7)) plan.tuning.state_part_bytes = 1U << 10;
}

// In a third of the worlds members come and go.
void DrawMembers(Plan& plan) {
  Rng rng(plan.seed, kMembers);
  if (rng.Below(3) == 0) plan.spare_voters = static_cast<int>(rng.Between(1, 2));
}

// In a third of the worlds next to no value stays in memory.
void DrawValues(Plan& plan) {
  Rng rng(plan.seed, kValues);
  if (!rng.Chance(0.33)) return;
  plan.value_cache = rng.Chance(0.5) ? 1 : rng.Between(20, 2000);
  plan.tuning.value_min = 1;
}

// In a third of the worlds most revisions count as large, and a few of them make memory short.
void DrawEventMemory(Plan& plan) {
  Rng rng(plan.seed, kEventMemory);
  if (!rng.Chance(0.33)) return;
  plan.tuning.event_limits =
      mvcc::EventLimits{.held = 200 + rng.Below(4000), .step = 20 + rng.Below(1000), .shared = 1};
  if (rng.Chance(0.5)) plan.threads = 3;
}

void DrawReads(Plan& plan) {
  Rng rng(plan.seed, kReads);
  plan.tuning.reads_per_turn = rng.Chance(0.5) ? 0 : 2 * kMillisecond;
  plan.tuning.read_steps = rng.Chance(0.7) ? 30 : 4000;
  plan.tuning.read_part_bytes = rng.Chance(0.5) ? 200 : 64U << 10;
  plan.tuning.view_kept = rng.Chance(0.5) ? 0 : 1 * kSecond;
  if (rng.Chance(0.5)) plan.tuning.read_grant = {.first = 1, .min = 1, .max = 2};
}

// In half the worlds a proxy takes more than one learner for many. In some, one or two proxies are
// many too.
void DrawConnections(Plan& plan) {
  Rng rng(plan.seed, kConnections);
  const bool few_learners = rng.Chance(0.5);
  if (Rng fleet(Mix64(plan.seed), kConnections); fleet.Chance(0.4)) {
    plan.connections.proxies_max = fleet.Below(2);
    plan.tuning.crowd_connections = 0;
  }
  if (few_learners) return;
  plan.connections.all_max = 1;
  plan.connections.first = 1;
  plan.connections.spare = rng.Below(2);
  plan.connections.unused_for = rng.Between(1, 10) * kSecond;
}

// In a third of the worlds, one or two learners are all that a node should feed.
void DrawFleet(Plan& plan) {
  Rng rng(plan.seed, kFleet);
  if (rng.Chance(0.33)) plan.relay_fan_out = rng.Chance(0.7) ? 1 : 2;
  plan.awaits_shape = plan.learners > 0 && rng.Chance(0.15);
}

void DrawFaults(Plan& plan) {
  Rng rng(plan.seed, kFaults);
  const double share = rng.Unit() * 0.6;
  for (int kind = 0; kind <= static_cast<int>(FaultKind::kStoreStall); ++kind) {
    const bool on = rng.Chance(share);
    const Micros interval = rng.Between(2, 20) * kSecond;
    plan.faults[static_cast<std::size_t>(kind)] = on;
    plan.intervals[static_cast<std::size_t>(kind)] = interval;
  }
  // Not so often that stores are all that is seen to be slow.
  bool& stalls = plan.faults[static_cast<std::size_t>(FaultKind::kStoreStall)];
  stalls = stalls && Rng(plan.seed, kStoreStalls).Chance(0.3);
}

void DrawStalls(Plan& plan) {
  Rng rng(plan.seed, kStalls);
  if (!rng.Chance(0.1) || 2 * (plan.latency + plan.jitter) > kRoundTripForStalls) return;
  plan.stalled_watchers = static_cast<int>(rng.Between(1, 2));
  plan.healed_for = kHealedForStalls;
}

void DrawSlowNodes(Plan& plan, int forced) {
  Rng rng(plan.seed, kSlowNodes);
  for (const FaultKind kind : {FaultKind::kStutter, FaultKind::kSlowNode}) {
    const bool drawn = rng.Chance(0.12);
    plan.faults[static_cast<std::size_t>(kind)] = forced < 0 ? drawn : forced != 0;
    plan.intervals[static_cast<std::size_t>(kind)] = rng.Between(2, 12) * kSecond;
  }
}

// A fifth of the seeds span two or three regions. In a third of those, the first voters share one.
void DrawRegions(Plan& plan, int forced) {
  Rng rng(plan.seed, kRegions);
  Regions& regions = plan.regions;
  const bool drawn = rng.Chance(0.2) && plan.stalled_watchers == 0;
  const int count = static_cast<int>(rng.Between(2, Regions::kCountMax));
  regions.count = forced < 0 ? (drawn ? count : 1) : std::clamp(forced, 1, Regions::kCountMax);
  if (regions.count == 1) return;
  regions.placement = rng.Next();
  regions.hosts_at_home = rng.Below(3) == 0 ? plan.voters : 0;
  for (Micros& round_trip : regions.round_trips) {
    round_trip = rng.Between(Regions::kRoundTripMin, Regions::kRoundTripMax);
  }
  regions.zones = rng.Chance(0.6);
  // As an operator would set it: an election takes two round trips, and a first commit a third.
  plan.election_timeout = std::max(plan.election_timeout, 5 * regions.Widest());
  plan.stalled_watchers = 0;  // see kRoundTripForStalls
}

// A quarter of the seeds use authentication, and in half of those tokens expire.
void DrawAuth(Plan& plan, int forced) {
  Rng rng(plan.seed, kAuth);
  const bool drawn = rng.Chance(0.25);
  plan.auth.on = forced < 0 ? drawn : forced != 0;
  if (!plan.auth.on) return;
  plan.auth.enable_after = rng.Between(3, 15) * kSecond;
  plan.auth.change_pause = rng.Between(100, 800) * kMillisecond;
  if (rng.Chance(0.5)) return;
  plan.auth.token_ttl = rng.Between(2, 8) * kSecond;
  if (!rng.Chance(0.15)) return;
  // Only without faults is every use of a token certain to renew it.
  plan.faults = {};
  plan.spare_voters = 0;
  plan.log_entries_kept = UINT64_MAX;
}

// A sixth of the seeds use read leases. Their clocks keep to the bound of the guarantee.
void DrawReadLeases(Plan& plan, int forced) {
  Rng rng(plan.seed, kReadLeases);
  const bool drawn = rng.Below(6) == 0;
  plan.read_leases.on = forced < 0 ? drawn : forced != 0;
  if (!plan.read_leases.on) return;
  plan.read_leases.change_pause = rng.Between(2, 10) * kSecond;
  plan.read_leases.writes_per_duration = static_cast<int>(rng.Between(1, 4));
  plan.auth.change_pause *= 4;  // each change recalls all leases
  plan.faults[static_cast<std::size_t>(FaultKind::kClockJump)] = false;
  plan.rate_skew = kReadLeaseSkewMax;
  if (rng.Chance(0.5)) plan.constant_skew = kReadLeaseSkewMax;
  for (const FaultKind kind :
       {FaultKind::kLateGrants, FaultKind::kLostRecall, FaultKind::kDepose}) {
    plan.faults[static_cast<std::size_t>(kind)] = rng.Chance(0.7);
    plan.intervals[static_cast<std::size_t>(kind)] = rng.Between(2, 8) * kSecond;
  }
}

// Drops what costs time and has no bearing on read leases. One seed in 20 stays healthy for long
// enough that every request must succeed.
void FocusOnReadLeases(Plan& plan) {
  plan.operations_per_second = 6;
  plan.lease_holders = 1;
  plan.stream_probes = plan.stalled_watchers = plan.lock_contenders = 0;
  plan.rocksdb = false;
  plan.auth.enable_after /= 3;
  plan.auth.request_pause = kSecond;
  plan.warm_up = 3 * kSecond;
  plan.faults_for = 14 * kSecond;
  plan.healed_for = Rng(plan.seed, kFocus).Below(20) == 0 ? 20 * kSecond : kSecond;
}

// Voters lose their volumes in a third of the seeds that have a voter to spare, other faults and
// no operator who changes the members.
void DrawVolumeLoss(Plan& plan, const PlanChanges& changes) {
  const bool other_faults =
      std::any_of(plan.faults.begin(), plan.faults.begin() + static_cast<int>(FaultKind::kStutter),
                  [](bool on) { return on; });
  const bool fits =
      plan.voters >= 3 && plan.spare_voters == 0 && other_faults && changes.read_leases <= 0;
  const bool drawn = fits && Rng(plan.seed, kVolumeLoss).Below(3) == 0;
  if (changes.rejoin < 0 ? drawn : changes.rejoin != 0) AddVolumeLoss(plan);
}

// Half of the seeds that have faults, and no operator who changes the members, get a lasting phase.
void DrawLasting(Plan& plan, const PlanChanges& changes) {
  const bool fits = !plan.Faultless() && plan.spare_voters == 0 && changes.read_leases <= 0;
  const bool drawn = fits && Rng(plan.seed, kLasting).Chance(0.55);
  if (changes.lasting < 0 ? !drawn : changes.lasting == 0) return;
  AddLasting(plan);
  LastingPlan& lasting = plan.lasting;
  if (lasting.slow_voter < 0) return;
  Rng rng(plan.seed, kSlowVoters);
  // A disk below the advised size may hold up every write for a batch.
  const bool advised = lasting.apply_time > kSecond;
  if (rng.Chance(0.7)) LimitSlowVoters(plan, rng.Chance(0.3) || advised ? 6 : 2 + rng.Below(2));
  if (rng.Chance(0.3) && plan.voters >= 3) {
    lasting.second_slow_voter = (lasting.slow_voter + 1) % plan.voters;
  }
}

}  // namespace

void AddVolumeLoss(Plan& plan) {
  Rng rng(plan.seed, kRejoinTimes);
  plan.voters = std::max(plan.voters, 3);
  plan.spare_voters = 0;
  // A damaged log stays until an operator removes it, and would hold up other replacements.
  plan.faults[static_cast<std::size_t>(FaultKind::kBitFlip)] = false;
  plan.faults[static_cast<std::size_t>(FaultKind::kVolumeLoss)] = true;
  plan.intervals[static_cast<std::size_t>(FaultKind::kVolumeLoss)] = rng.Between(2, 8) * kSecond;
  plan.replace_after = rng.Between(2, 4) * kSecond;
}

void AddLasting(Plan& plan) {
  Rng rng(plan.seed, kLastingParts);
  LastingPlan& lasting = plan.lasting;
  lasting.on = true;
  plan.spare_voters = 0;
  plan.faults_for = 22 * kSecond;
  const auto voter = static_cast<int>(rng.Between(0, plan.voters - 1));
  const auto learner = static_cast<int>(rng.Between(0, std::max(plan.learners - 1, 0)));
  if (rng.Chance(0.6) && plan.voters > 1) lasting.slow_voter = voter;
  if (rng.Chance(0.3) && plan.learners > 0) lasting.slow_learner = plan.voters + learner;
  lasting.apply_time = rng.Between(200 * kMillisecond, 3 * kSecond);
  if (rng.Chance(0.7)) lasting.crowd = static_cast<int>(rng.Between(20, 40));
  lasting.password_time = rng.Between(100 * kMillisecond, 250 * kMillisecond);
  lasting.revokes_late = rng.Chance(0.5);
  if (rng.Chance(0.5)) lasting.client_bytes = std::size_t{256U << 10} << rng.Below(4);
}

void LimitSlowVoters(Plan& plan, std::uint64_t disk_stores) {
  plan.lasting.disk_stores = disk_stores;
  // With the advised memory, the buffer holds a few percent of the data.
  plan.tuning.unapplied_bytes = 1U << 10;
}

std::string_view FaultName(FaultKind kind) {
  return kNames[static_cast<std::size_t>(kind)];
}

ClockPlan Plan::ClockOf(int host) const {
  Rng rng(seed, kClocks + (static_cast<std::uint64_t>(host) << 8));
  ClockPlan clock;
  clock.start = rng.Between(1, 1'000'000) * kSecond;
  // Quartz is good to 100 ppm; a seed in four has worse.
  const std::int64_t skew = Rng(seed, kClocks).Chance(0.25) ? 20'000 : 100;
  clock.ppm = 1'000'000 + rng.Between(-skew, skew);
  Rng constant(seed, kConstantSkew + (static_cast<std::uint64_t>(host) << 8));
  if (constant_skew != 0 && constant.Chance(0.9)) {
    clock.ppm = 1'000'000 + (constant.Chance(0.5) ? constant_skew : -constant_skew);
  }
  return clock;
}

WorkloadOptions Plan::OptionsOfWorkload() const {
  WorkloadOptions options;
  options.seed = seed;
  options.clients = clients;
  options.voters = voters;
  options.learners = learners;
  options.proxies = proxies;
  options.operations_per_second = operations_per_second;
  options.stalled_watchers = stalled_watchers;
  options.lease_holders = lease_holders;
  options.lock_contenders = lock_contenders;
  options.caches = caches;
  options.namespaces = lasting.on;
  options.auth = auth;
  options.read_leases = read_leases;
  // A lease ages by a ReadIndex round and by the way down the tree, and loses a margin at each hop.
  const Micros one_way = latency + jitter + regions.Widest() / 2 + hesitation_max;
  options.read_leases.useful_duration = 400 * kMillisecond + 2 * (3 + kDepthMax) * one_way;
  return options;
}

// From the leader to a voter that tells a learner, down the relays, to a proxy, to the client: each
// a packet, and two turns that hesitate. What a voter does not hear of at once it hears with the
// next heartbeat. A second for all that waits for its batch.
Micros Plan::DeliveryMax() const {
  constexpr int kHops = 3 + kDepthMax;
  const Micros one_way = latency + jitter + regions.Widest() / 2;
  // While memory is short, events wait until stalled streams have been ended, half at a time.
  const Micros paused = tuning.event_limits ? 3 * mvcc::kEventHoldMax : 0;
  // The large values for stalled watchers can outrun a tiny log tail. If the log is truncated too,
  // a healthy learner needs snapshots, which it fetches at most once a second.
  const bool outrun = stalled_watchers > 0 && log_entries_kept != UINT64_MAX &&
                      tuning.tail_window_bytes < (64U << 10);
  return paused + (outrun ? 2 * kSecond : 0) + kSecond + 2 * heartbeat +
         kHops * (one_way + 2 * hesitation_max);
}

bool Plan::Faultless() const {
  return faults == decltype(faults){} && spare_voters == 0 && log_entries_kept == UINT64_MAX &&
         !lasting.on;
}

std::string Plan::ToString() const {
  std::string kinds;
  for (int kind = 0; kind < kFaultKinds; ++kind) {
    if (!faults[static_cast<std::size_t>(kind)]) continue;
    if (!kinds.empty()) kinds += ',';
    kinds += kNames[kind];
  }
  std::string parents;
  for (const int parent : learner_parents) {
    parents += parent < 0 ? std::string("v ") : fmt::format("l{} ", parent + 1);
  }
  if (!parents.empty()) parents.pop_back();
  return fmt::format(
      "{} voters, {} learners ({}), {} proxies, {} clients; heartbeat {} ms, election {} ms, "
      "{} threads, latency {} us{}{}{}{}{}{}{}{}{}; faults: {}",
      voters, learners, parents, proxies, clients, heartbeat / kMillisecond,
      election_timeout / kMillisecond, threads, latency, regions.ToString(),
      rocksdb ? ", RocksDB" : "", spare_voters > 0 ? ", members change" : "",
      auth.on ? fmt::format(", auth with a TTL of {} s", auth.token_ttl / kSecond) : "",
      lock_contenders > 0 ? ", locks" : "", caches > 0 ? ", caches" : "",
      read_leases.on ? ", read leases" : "", constant_skew != 0 ? ", skewed clocks" : "",
      lasting.on ? ", a lasting phase" : "", kinds.empty() ? "none" : kinds);
}

Plan MakePlan(std::uint64_t seed, const PlanChanges& changes) {
  Plan plan;
  plan.seed = seed;
  Rng rng(seed, kSizes);
  constexpr int kVoters[] = {1, 2, 3, 3, 3, 3, 4, 5, 5, 7};
  constexpr int kLearners[] = {0, 0, 1, 1, 2, 2, 3, 4, 5, 6};
  plan.voters = kVoters[rng.Below(10)];
  plan.learners = kLearners[rng.Below(10)];
  plan.proxies = static_cast<int>(rng.Between(1, 3));
  plan.clients = static_cast<int>(rng.Between(3, rng.Chance(0.3) ? 20 : 8));
  const bool focused = changes.read_leases > 0;
  if (focused) {
    plan.voters = std::min(plan.voters, 5);
    plan.learners = std::min(plan.learners + 1, 4);
    plan.proxies = 1;
    plan.clients = 2;
  }
  if (changes.voters >= 0) plan.voters = changes.voters;
  if (changes.learners >= 0) plan.learners = changes.learners;
  if (changes.proxies >= 0) plan.proxies = changes.proxies;
  if (changes.clients >= 0) plan.clients = changes.clients;
  DrawTree(plan, focused ? 0.1 : 0.5);
  DrawTimes(plan);
  DrawNetwork(plan);
  DrawStores(plan);
  DrawPipeline(plan, changes.pipeline);
  DrawLogKept(plan);
  DrawValues(plan);
  DrawEventMemory(plan);
  DrawReads(plan);
  DrawConnections(plan);
  DrawFleet(plan);
  DrawFaults(plan);
  DrawSlowNodes(plan, changes.slow_nodes);
  DrawStalls(plan);
  DrawRegions(plan, changes.regions);
  Rng comparisons(seed, kComparisons);
  if (comparisons.Chance(0.25)) plan.corrupt_check_interval = comparisons.Between(1, 10) * kSecond;
  DrawMembers(plan);
  if (Rng(seed, kLocks).Below(3) == 0) plan.lock_contenders = 3;
  DrawAuth(plan, changes.auth);
  DrawReadLeases(plan, changes.read_leases);
  if (focused) FocusOnReadLeases(plan);
  const bool caches = !focused && Rng(seed, kCaches).Below(4) == 0;
  if (changes.caches < 0 ? caches : changes.caches > 0) plan.caches = 2;
  if (changes.spares >= 0) plan.spare_voters = changes.spares;
  DrawVolumeLoss(plan, changes);
  DrawLasting(plan, changes);
  for (int kind = 0; kind < kFaultKinds; ++kind) {
    if ((changes.fault_kinds_off >> kind & 1U) != 0) {
      plan.faults[static_cast<std::size_t>(kind)] = false;
    }
  }
  return plan;
}

}  // namespace coppice::sim
