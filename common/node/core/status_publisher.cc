#include "common/node/core/status_publisher.h"

#include <algorithm>
#include <utility>

#include "common/base/log.h"
#include "common/node/snapshot/catch_up.h"

namespace coppice::node {
namespace {

constexpr Micros kRoundUnapplied = 5 * kSecond;  // longer than any round takes
constexpr Micros kSlowEtcdMax = 5 * kSecond;

}  // namespace

void StatusPublisher::ForwardingDown(int loop, Time since) {
  forwarding_down_.erase(loop);
  if (since != kNever) forwarding_down_.emplace(loop, since);
  forwarding_down_since_ = kNever;
  for (const auto& [each, time] : forwarding_down_) {
    forwarding_down_since_ = std::min(forwarding_down_since_, time);
  }
}

void StatusPublisher::RoundAnswered(Time now, const replica::ReadRoundReply& answer) {
  board_.SetRoundIndex(answer.index);
  meter_.Reported(now, answer.index - std::min(answer.unapplied, answer.index.value()));
}

void StatusPublisher::StepJoin(Time now, const Log& log, const CatchUp* catch_up) {
  StepRecovery(now, log, catch_up != nullptr && catch_up->receiving());
  if (catch_up != nullptr) fetched_bytes_ = catch_up->fetched_bytes();
  const SnapshotProgress replay = ReplayProgress(log);
  const bool fetches = catch_up != nullptr && catch_up->needed();
  const JoinProgress::Effects effects = join_.Step(now, fetches ? catch_up->progress() : replay);
  if (effects.changed) board_.SetJoinProgress(join_.text());
  if (effects.log) COPPICE_LOG(kInfo, "{}", join_.text());
}

// A learner may also join by replaying its upstream's log, after a snapshot or without one.
SnapshotProgress StatusPublisher::ReplayProgress(const Log& log) {
  constexpr std::uint64_t kBacklogMin = 1000;
  if (said_ready_) return {};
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

Contact StatusPublisher::JudgeContact(Time now, const Log& log,
                                      const Log::Standing& standing) const {
  const Condition& before = board_.facts().condition;
  return options_.judge_contact(
      {.now = now,
       .knows_leader = standing.leader != NodeId(),
       .leads = standing.leads,
       .has_upstream = standing.parent != NodeId(),
       .connected = log.HasWay(),
       .confirmed = from_.gate.confirmed(),
       .confirmed_at = from_.gate.last_confirmed(),
       .fresh_as_of = from_.gate.fresh_as_of(),
       .forwarding_down_since = forwarding_down_since_,
       // Once it has caught up, only DecideLag judges its backlog.
       .caught_up = before.ready() || before.slow() || from_.applier.keeps_up(),
       .refusal = refusal_});
}

void StatusPublisher::MeasureLag(Time now, const Log::Standing& standing, const Contact& contact) {
  const Applier& applier = from_.applier;
  // A node that is sent no entries learns of them from its ReadIndex rounds.
  const bool behind = std::max(standing.commit, standing.last) > applier.applied() ||
                      from_.gate.last_confirmed() > from_.gate.fresh_as_of() + kRoundUnapplied;
  // The hang detector watches a long command on the worker thread.
  const bool working = applier.lent() && !applier.stuck();
  awaits_etcd_ = standing.attached && contact.cut_off != nullptr && contact.has_leader;
  meter_.Step(now, {.applied = applier.applied(),
                    .pending = (behind && !working && contact.has_leader) || needs_snapshot_,
                    .awaits_etcd = awaits_etcd_,
                    .was_ready = said_ready_});
}

void StatusPublisher::JudgeLag(const Log::Standing& standing) {
  const Applier& applier = from_.applier;
  const std::uint64_t overflow = applier.overflow_bytes();
  verdict_ =
      DecideLag({.lag = meter_.lag(),
                 .before = verdict_.trouble,
                 .election_timeout = options_.gate.election_timeout,
                 .leads = standing.leads,
                 .applied_in_term = applier.applied_term() >= standing.term,
                 .overflow_bytes = overflow,
                 .store_bytes = overflow == 0 ? 0 : from_.machine.store().HistoryBytes(),
                 .fetched_bytes = fetched_bytes_,
                 .log_free_bytes = standing.log_free_bytes,
                 .stuck = applier.stuck(),
                 .apply_fails = applier.failing(),
                 .log_full = standing.log_full,
                 .needs_snapshot = needs_snapshot_,
                 .etcd_unreachable = awaits_etcd_ && standing.etcd_unreachable && had_round_});
}

void StatusPublisher::TellLag(const Log::Standing& standing, Log::Input& to_log) {
  JudgeLag(standing);
  to_log.stuck = from_.applier.stuck();
  to_log.failing = from_.applier.failing();
  to_log.lag = meter_.lag();
  to_log.verdict = verdict_;
}

void StatusPublisher::WarnIfSlow(Time now) {
  const bool lasts = verdict_.hand_over != LagVerdict::HandOver::kNo;
  if (!lasts || from_.applier.stuck() || now < warn_at_) return;
  warn_at_ = now + WaitTimes::kWarningInterval;
  COPPICE_LOG(kWarn,
              "committed entries wait {} ms to be applied: check this voter's CPU and disk. A "
              "leader hands over if another voter is faster",
              meter_.lag().slow_wait / kMillisecond);
}

Evidence StatusPublisher::Collect(Time now, const Log& log, const Log::Standing& standing) {
  const Applier& applier = from_.applier;
  // Before its first round a node replays old registries, which say nothing about its name now.
  if (state_changed_ && had_round_) refusal_ = from_.enrollment.Refused();
  const bool registered = from_.machine.registry().Find(options_.self) != nullptr;
  // Its own registration shows, even after a restart without a quorum, that it has caught up once.
  // A node that had nothing to serve when its recovery gave up does not serve a partial replay.
  const bool gave_up = !recovery_.pending() && applier.applied() < applier.served_before();
  caught_up_once_ = caught_up_once_ || had_round_ || (registered && !gave_up);
  const Contact contact = JudgeContact(now, log, standing);
  MeasureLag(now, standing, contact);
  JudgeLag(standing);
  WarnIfSlow(now);
  return {.contact = contact,
          .knows_leader = standing.leader != NodeId(),
          .had_round = had_round_,
          .registered = registered,
          .had_data = caught_up_once_,
          .below_rules_floor = !had_round_ && applier.applied() < start_floor_,
          .below_served_mark = recovery_.pending(),
          .trouble = verdict_.trouble,
          .apply_blocked = applier.stuck() || needs_snapshot_,
          .has_backlog = said_ready_ && !applier.caught_up(),
          .attached = standing.attached || mvcc::IsAttached(from_.machine.attachment()),
          .recent_round = now < from_.gate.last_confirmed() + kSlowEtcdMax,
          .loading = mvcc::ModeOf(from_.machine.attachment()) == mvcc::AttachMode::kLoading,
          .commit_stalled = standing.commit_stalled,
          .low_on_disk = standing.low_on_disk,
          .stopping = board_.facts().condition.stopping};
}

std::uint64_t StatusPublisher::UnerasedIndexBytes() const {
  const std::uint64_t told = board_.facts().unerased_index_bytes;
  if (from_.machine.store().upkeep().Erased()) return 0;
  return told != 0 ? told : from_.machine.store().Memory().index;
}

bool StatusPublisher::Update(Time now, const Log& log, bool needs_snapshot) {
  const Log::Standing standing = log.standing();
  board_.SetCommit(std::max(standing.commit, from_.applier.applied()));
  needs_snapshot_ = needs_snapshot;
  const Evidence evidence = Collect(now, log, standing);
  const TurnFacts turn{.condition = DecideCondition(evidence),
                       .leader = standing.leader,
                       .is_leader = standing.leads,
                       .term = std::max(standing.term, from_.applier.applied_term()),
                       .parent = standing.parent,
                       .attached = evidence.attached,
                       .unerased_index_bytes = UnerasedIndexBytes()};
  if (board_.facts().read_leases != from_.read_leases.board()) StateChanged();
  const TurnFacts& told = board_.facts();
  const bool news =
      (state_changed_ || turn != told || board_.members_due() <= now) && Publish(now, turn, log);
  deadline_ =
      std::min({evidence.contact.changes_at, recovery_.NextDeadline(), board_.members_due()});
  return news;
}

bool StatusPublisher::Publish(Time now, const TurnFacts& turn, const Log& log) {
  Facts next = board_.facts();
  static_cast<TurnFacts&>(next) = turn;
  next.cluster_id = options_.cluster_id;
  next.node = options_.self;
  next.learner = options_.learner;
  next.attach_mode = mvcc::ModeOf(from_.machine.attachment());
  next.leader_urls = log.LeaderUrls();
  next.quota_bytes = options_.quota_bytes;
  next.version = from_.machine.version();
  next.read_leases = from_.read_leases.board();
  if (std::exchange(state_changed_, false)) next.alarms = from_.machine.store().Alarms();
  LogChange(board_.facts().condition, next);
  return board_.Set(std::move(next), now);
}

void StatusPublisher::LogChange(const Condition& before, const Facts& next) {
  const Condition& after = next.condition;
  if (after.stalled() && after.trouble != before.trouble) {
    COPPICE_LOG(kWarn, "refusing calls that require a leader: {}", after.fault);
  } else if (before.stalled() && !after.stalled()) {
    COPPICE_LOG(kInfo, "this node is making progress again");
  }
  if (after.applies_slowly && !std::exchange(said_slow_, true)) {
    COPPICE_LOG(kWarn, "not ready: {}", Describe(after.trouble));
  } else if (after.ready() && std::exchange(said_slow_, false)) {
    COPPICE_LOG(kInfo, "this node keeps up again");
  }
  if (!after.ready() || std::exchange(said_ready_, true)) return;
  if (next.attach_mode == mvcc::AttachMode::kDiverged) {
    COPPICE_LOG(kError, "this cluster has diverged from etcd, and refuses requests");
  } else {
    COPPICE_LOG(kInfo, "ready to serve client requests");
  }
  host_.SayReady();
}

}  // namespace coppice::node
