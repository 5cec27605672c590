#include "common/node/core/status_publisher.h"

#include <algorithm>
#include <utility>

#include "common/base/log.h"
#include "common/node/snapshot/catch_up.h"

namespace coppice::node {
namespace {

constexpr Micros kTellCommit = 50 * kMillisecond;  // how far a learner is behind is told so often
constexpr Micros kRoundUnapplied = 5 * kSecond;    // longer than any round takes
constexpr Micros kSlowEtcdMax = 5 * kSecond;
constexpr int kCutOffElectionTimeouts = 3;
constexpr Micros kCutOffMin = 2 * kSecond;  // leaves time to repeat a lost ReadIndex round

}  // namespace

void StatusPublisher::ForwardingDown(int loop, Time since) {
  forwarding_down_.erase(loop);
  if (since != kNever) forwarding_down_.emplace(loop, since);
}

// A voter may hear the leader and yet be unable to connect to it. The ReadIndex rounds that an idle
// voter sends anyway show this, and so do the connections for forwarded writes, once they are used.
StatusPublisher::CutOff StatusPublisher::NextCutOff(const Log& log) const {
  if (options_.learner) return {};
  const Micros patience =
      options_.refresh_alone +
      std::max(kCutOffElectionTimeouts * options_.gate.election_timeout, kCutOffMin);
  const Time confirmed_at = from_.gate.last_confirmed();
  CutOff next{confirmed_at == 0 ? 0 : confirmed_at + patience,
              log.HasWay() ? "the leader has not confirmed a recent ReadIndex round"
                           : "cannot connect to the leader's peer port"};
  if (log.standing().leads) return next;
  for (const auto& [loop, since] : forwarding_down_) {
    if (since + patience >= next.at) continue;
    next = {since + patience, "cannot connect to the leader's peer port to forward writes"};
  }
  return next;
}

// A voter is ready once it has completed a ReadIndex round, what was committed before is applied,
// and the cluster knows its addresses: a client that then asks any node for the members finds it.
// Later a large command may be applied for a while, and it stays ready.
bool StatusPublisher::IsReady(Time now, NodeId leader) const {
  if (from_.applier.stuck() || from_.applier.behind() || WithholdsData()) return false;
  if (!IsRegistered()) return false;
  if (!options_.learner) {
    if (!had_round_ || board_.cut_off()) return false;
    return leader != NodeId() && (board_.facts().ready || from_.applier.keeps_up());
  }
  const Time fresh_as_of = from_.gate.fresh_as_of();
  return fresh_as_of != 0 && now - fresh_as_of <= options_.ready_max_staleness && refusal_.empty();
}

Time StatusPublisher::NextDeadline(const Log& log) const {
  if (!options_.learner) return board_.cut_off() ? kNever : NextCutOff(log).at;
  const Facts& told = board_.facts();
  const Time commit_due =
      log.standing().commit == told.known_commit ? kNever : told_at_ + kTellCommit;
  const Time stale_at = from_.gate.fresh_as_of() + options_.ready_max_staleness + 1;
  return std::min(commit_due, told.ready ? stale_at : recovery_.NextDeadline());
}

void StatusPublisher::StepJoin(Time now, const Log& log, const CatchUp* catch_up) {
  StepRecovery(now, log, catch_up != nullptr && catch_up->receiving());
  const SnapshotProgress replay = ReplayProgress(log);
  const bool fetches = catch_up != nullptr && catch_up->needed();
  const JoinProgress::Effects effects = join_.Step(now, fetches ? catch_up->progress() : replay);
  if (effects.changed) board_.SetJoinProgress(join_.text());
  if (effects.log) COPPICE_LOG(kInfo, "{}", join_.text());
}

// A learner may also join by replaying its upstream's log, after a snapshot or without one.
SnapshotProgress StatusPublisher::ReplayProgress(const Log& log) {
  constexpr std::uint64_t kBacklogMin = 1000;
  if (!options_.learner || said_ready_) return {};
  const Log::Standing standing = log.standing();
  const Index applied = from_.applier.applied();
  if (standing.parent == NodeId() || standing.commit <= applied || !refusal_.empty()) {
    replay_from_.reset();
  } else if (!replay_from_ && standing.commit - applied >= kBacklogMin) {
    replay_from_ = applied;
  }
  if (!replay_from_) return {};
  return {SnapshotProgress::Phase::kReplaying, log.UpstreamAddress(), applied - *replay_from_,
          standing.commit - *replay_from_};
}

void StatusPublisher::StepRecovery(Time now, const Log& log, bool receives_snapshot) {
  if (!recovery_.pending()) return;
  const Applier& applier = from_.applier;
  const bool isolated =
      !log.standing().rooted && !receives_snapshot && (applier.caught_up() || applier.failing());
  if (!recovery_.Step(now, {applier.applied(), had_round_, isolated})) return;
  COPPICE_LOG(kWarn,
              "no node has supplied entries {} to {} for {} s: this learner now serves older data "
              "than before its crash",
              applier.applied().value() + 1, applier.served_before().value(),
              CrashRecovery::kIsolationMax / kSecond);
}

// Before its first round a learner replays old registries, which say nothing about its name now.
void StatusPublisher::CheckRefusal() {
  if (!options_.learner || !had_round_) return;
  std::string refusal = from_.enrollment.Refused();
  if (!refusal.empty() && refusal != refusal_) {
    COPPICE_LOG(kWarn, "this learner is not in the registry, and not ready: {}", refusal);
  }
  refusal_ = std::move(refusal);
}

bool StatusPublisher::HasLeader(const Log::Standing& standing) const {
  return options_.learner ? from_.gate.confirmed() : standing.leader != NodeId();
}

const char* StatusPublisher::CheckProgress(Time now, const Log::Standing& standing,
                                           bool needs_snapshot) {
  const Applier& applier = from_.applier;
  // A node that is sent no entries learns of them from its ReadIndex rounds.
  const bool behind = std::max(standing.commit, standing.last) > applier.applied() ||
                      from_.gate.last_confirmed() > from_.gate.fresh_as_of() + kRoundUnapplied;
  // The hang detector watches a long command on the worker thread.
  const bool working = applier.lent() && !applier.stuck();
  const bool awaits_etcd = standing.attached && board_.cut_off() && HasLeader(standing);
  const char* const stalled =
      progress_.Step(now, {.applied = applier.applied(),
                           .pending = behind && !working && HasLeader(standing),
                           .needs_snapshot = needs_snapshot,
                           .apply_fails = applier.failing(),
                           .log_full = standing.log_full,
                           .awaits_etcd = awaits_etcd,
                           .etcd_unreachable = standing.etcd_unreachable && had_round_});
  if (stalled == board_.facts().stalled) return stalled;
  if (stalled != nullptr) {
    COPPICE_LOG(kWarn, "refusing calls that require a leader: {}", stalled);
  } else {
    COPPICE_LOG(kInfo, "this node is making progress again");
  }
  return stalled;
}

std::uint64_t StatusPublisher::UnerasedIndexBytes() const {
  const std::uint64_t told = board_.facts().unerased_index_bytes;
  if (from_.machine.store().upkeep().Erased()) return 0;
  return told != 0 ? told : from_.machine.store().Memory().index;
}

bool StatusPublisher::Update(Time now, const Log& log, bool needs_snapshot) {
  if (state_changed_) CheckRefusal();
  const CutOff cut_off = NextCutOff(log);
  board_.SetCutOff(now >= cut_off.at ? cut_off.why : nullptr);
  const Log::Standing standing = log.standing();
  board_.SetCommit(std::max(standing.commit, from_.applier.applied()));
  const Facts& told = board_.facts();
  const Term term = std::max(standing.term, from_.applier.applied_term());
  const char* const stalled = CheckProgress(now, standing, needs_snapshot);
  const std::uint64_t unerased = UnerasedIndexBytes();
  const bool attached = standing.attached || mvcc::IsAttached(from_.machine.attachment());
  // A slow etcd can delay a learner's rounds for longer than this cluster's election timeouts.
  const bool only_slow = attached && had_round_ && standing.leader != NodeId() &&
                         now < from_.gate.last_confirmed() + kSlowEtcdMax;
  const bool confirmed = HasLeader(standing) || only_slow;
  const bool ready = stalled == nullptr && !needs_snapshot && IsReady(now, standing.leader);
  // Its own registration shows, even after a restart without a quorum, that it has caught up once.
  // A node that had nothing to serve when its recovery gave up does not serve a partial replay.
  const bool gave_up =
      !recovery_.pending() && from_.applier.applied() < from_.applier.served_before();
  caught_up_once_ = caught_up_once_ || had_round_ || (IsRegistered() && !gave_up);
  const bool has_state = caught_up_once_ && !WithholdsData();
  const bool joining = !caught_up_once_ && !WithholdsData();
  const bool below_mark = caught_up_once_ && ReachedFloor() && recovery_.pending();
  if (!state_changed_ && now < NextDeadline(log) && told.leader == standing.leader &&
      told.is_leader == standing.leads && told.term == term && told.confirmed == confirmed &&
      told.ready == ready && told.has_state == has_state && told.joining == joining &&
      told.reached_floor == ReachedFloor() && told.below_mark == below_mark &&
      told.read_leases == from_.read_leases.board() && told.attached == attached &&
      told.stalled == stalled && told.low_on_disk == standing.low_on_disk &&
      told.unerased_index_bytes == unerased && told.commit_stalled == standing.commit_stalled) {
    return false;  // most often only the commit index has moved
  }
  Facts next = told;
  next.cluster_id = options_.cluster_id;
  next.node = options_.self;
  next.learner = options_.learner;
  next.leader = standing.leader;
  next.is_leader = standing.leads;
  next.term = term;
  next.confirmed = confirmed;
  next.ready = ready;
  next.stalled = stalled;
  next.commit_stalled = standing.commit_stalled;
  next.low_on_disk = standing.low_on_disk;
  next.unerased_index_bytes = unerased;
  next.has_state = has_state;
  next.joining = joining;
  next.reached_floor = ReachedFloor();
  next.below_mark = below_mark;
  next.attached = attached;
  next.attach_mode = mvcc::ModeOf(from_.machine.attachment());
  next.quota_bytes = options_.quota_bytes;
  next.version = from_.machine.version();
  next.read_leases = from_.read_leases.board();
  next.parent = standing.parent;
  next.commit = next.known_commit = standing.commit;
  if (state_changed_) next.alarms = from_.machine.store().Alarms();
  if (ready && !told.ready && !std::exchange(said_ready_, true)) {
    if (next.attach_mode == mvcc::AttachMode::kDiverged) {
      COPPICE_LOG(kError, "this cluster has diverged from etcd, and refuses requests");
    } else {
      COPPICE_LOG(kInfo, "ready to serve client requests");
    }
    host_.SayReady();
  }
  state_changed_ = false;
  told_at_ = now;
  return board_.Set(std::move(next));
}

}  // namespace coppice::node
