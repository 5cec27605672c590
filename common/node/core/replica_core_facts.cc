// The part of ReplicaCore that publishes the node's status to its I/O loops.
#include <algorithm>
#include <utility>

#include "common/base/log.h"
#include "common/node/core/replica_core.h"

namespace coppice::node {
namespace {

constexpr Micros kTellCommit = 50 * kMillisecond;  // how far a learner is behind is told so often
constexpr int kCutOffElectionTimeouts = 3;
constexpr Micros kCutOffMin = 2 * kSecond;  // leaves time to repeat a lost ReadIndex round

}  // namespace

// A voter may hear the leader and yet be unable to connect to it. The ReadIndex rounds that an idle
// voter sends anyway show this, and so do the connections for forwarded writes, once they are used.
ReplicaCore::CutOff ReplicaCore::NextCutOff() const {
  if (options_.learner) return {};
  const Micros patience =
      options_.refresh_alone +
      std::max(kCutOffElectionTimeouts * options_.gate.election_timeout, kCutOffMin);
  const Time confirmed_at = gate_.last_confirmed();
  CutOff next{confirmed_at == 0 ? 0 : confirmed_at + patience,
              log_->HasWay() ? "the leader has not confirmed a recent ReadIndex round"
                             : "cannot connect to the leader's peer port"};
  if (log_->standing().leads) return next;
  for (const auto& [loop, since] : forwarding_down_) {
    if (since + patience >= next.at) continue;
    next = {since + patience, "cannot connect to the leader's peer port to forward writes"};
  }
  return next;
}

// A voter is ready once it has completed a ReadIndex round, what was committed before is applied,
// and the cluster knows its addresses: a client that then asks any node for the members finds it.
// Later a large command may be applied for a while, and it stays ready.
bool ReplicaCore::IsReady(Time now) const {
  if (applier_.stuck() || applier_.behind() || RulesInDoubt()) return false;
  if (catch_up_ != nullptr && catch_up_->needed()) return false;
  if (registry().Find(options_.self) == nullptr) return false;
  if (!options_.learner) {
    if (!had_round_ || board_.cut_off()) return false;
    return log_->standing().leader != NodeId() && (board_.facts().ready || applier_.caught_up());
  }
  const Time fresh_as_of = gate_.fresh_as_of();
  return fresh_as_of != 0 && now - fresh_as_of <= options_.ready_max_staleness && refusal_.empty();
}

// When the status changes though nothing happens.
Time ReplicaCore::FactsDue() const {
  if (!options_.learner) return board_.cut_off() ? kNever : NextCutOff().at;
  const Facts& told = board_.facts();
  const Time commit_due =
      log_->standing().commit == told.known_commit ? kNever : told_at_ + kTellCommit;
  const Time stale_at = gate_.fresh_as_of() + options_.ready_max_staleness + 1;
  return told.ready ? std::min(commit_due, stale_at) : commit_due;
}

// Before its first round a learner replays old registries, which say nothing about its name now.
void ReplicaCore::CheckRefusal() {
  if (!options_.learner || !had_round_) return;
  std::string refusal = enrollment_.Refused();
  if (!refusal.empty() && refusal != refusal_) {
    COPPICE_LOG(kWarn, "this learner is not in the registry, and not ready: {}", refusal);
  }
  refusal_ = std::move(refusal);
}

void ReplicaCore::TellFacts(Time now) {
  if (state_changed_) CheckRefusal();
  board_.SetStuck(applier_.stuck());
  const CutOff cut_off = NextCutOff();
  board_.SetCutOff(now >= cut_off.at ? cut_off.why : nullptr);
  const Log::Standing log = log_->standing();
  board_.SetCommit(std::max(log.commit, applied()));
  const Facts& told = board_.facts();
  const Term term = std::max(log.term, applied_term());
  const bool confirmed = options_.learner ? gate_.confirmed() : log.leader != NodeId();
  const bool ready = IsReady(now);
  // Its own registration shows, even after a restart without a quorum, that it has caught up once.
  caught_up_once_ = caught_up_once_ || had_round_ || registry().Find(options_.self) != nullptr;
  const bool has_state = caught_up_once_ && !RulesInDoubt();
  const bool joining = !caught_up_once_ && !RulesInDoubt();
  if (!state_changed_ && now < FactsDue() && told.leader == log.leader &&
      told.is_leader == log.leads && told.term == term && told.confirmed == confirmed &&
      told.ready == ready && told.has_state == has_state && told.joining == joining &&
      told.read_leases == read_leases_.board()) {
    return;  // most often only the commit index has moved
  }
  Facts next = told;
  next.cluster_id = options_.cluster_id;
  next.node = options_.self;
  next.learner = options_.learner;
  next.leader = log.leader;
  next.is_leader = log.leads;
  next.term = term;
  next.confirmed = confirmed;
  next.ready = ready;
  next.has_state = has_state;
  next.joining = joining;
  next.quota_bytes = options_.quota_bytes;
  next.version = machine_.version();
  next.read_leases = read_leases_.board();
  next.parent = log.parent;
  next.commit = next.known_commit = log.commit;
  if (state_changed_) next.alarms = store().Alarms();
  if (ready && !told.ready && !std::exchange(said_ready_, true)) {
    COPPICE_LOG(kInfo, "ready to serve client requests");
    runtime_.host().SayReady();
  }
  state_changed_ = false;
  told_at_ = now;
  Tell(std::move(next));
}

void ReplicaCore::Tell(Facts next) {
  if (!board_.Set(std::move(next))) return;
  for (int loop = 0; loop < static_cast<int>(ios_.size()); ++loop) {
    OnIo(loop, [facts = board_.pointer()](IoPort& io) { io.FactsChanged(facts); });
  }
}

void ReplicaCore::Drain() {
  Facts next = board_.facts();
  next.draining = true;
  Tell(std::move(next));
  read_leases_.Drain();
  turns_.Now();
}

}  // namespace coppice::node
