#include "common/node/requests/state_access.h"

#include <algorithm>
#include <iterator>
#include <utility>

#include "absl/container/inlined_vector.h"
#include "common/api/errors.h"
#include "common/api/namespace/lease_scope.h"
#include "common/api/namespace/rewrite.h"
#include "common/api/relayed.h"
#include "common/api/stamp_author.h"
#include "common/auth/change.h"
#include "common/base/crc32c.h"
#include "common/base/entry.h"
#include "common/base/mutant.h"
#include "common/base/prefetch.h"
#include "common/base/rng.h"
#include "common/mvcc/leases.h"
#include "common/node/requests/large_response.h"
#include "common/node/requests/write_cost.h"
#include "common/node/tracing/node_tracing.h"
#include "common/process/jwt_worker.h"
#include "common/trace/active_span.h"

namespace coppice::node {
namespace {

constexpr std::uint8_t kHopsMax = 4;
constexpr Micros kParkedRetry = 100 * kMillisecond;
constexpr Micros kHeldCheckInterval = 20 * kMillisecond;
// Requests that end, or are tried again, in one turn: some milliseconds of work.
constexpr std::size_t kPerTurnMax = 1000;
constexpr std::size_t kPrefetchAhead = 2;   // requests
constexpr std::size_t kReplierBytes = 384;  // roughly

bool HasNoSpace(const Facts& facts) {
  return std::any_of(facts.alarms.begin(), facts.alarms.end(),
                     [](const auto& alarm) { return alarm.second == mvcc::AlarmType::kNoSpace; });
}

Status ResultDropped() {
  return MakeStatus(StatusCode::kUnknown,
                    "etcdserver: the outcome of this request is unknown, as its answer became too "
                    "large meanwhile: read the keys to see what it did");
}

// Whether a restarted node holds the call. An operator who has lost the quorum needs each node's
// status, which shows no keys, and a backup from the best one.
bool AwaitsRecovery(api::Method method, const Facts& facts) {
  if (!facts.condition.withholds_data() || method == api::Method::kStatus) return false;
  return facts.condition.rules_in_doubt() ||
         (method != api::Method::kSnapshot && method != api::Method::kClusterStatus);
}

using UsedLeases = absl::InlinedVector<std::int64_t, 2>;

// Adds the leases that a Command or an Op attaches a key to, in any branch, or revokes.
template <typename Operation>
void AddUsedLeases(const Operation& operation, UsedLeases& leases) {
  const mvcc::TxnOp* txn = nullptr;
  if (const auto* const put = std::get_if<mvcc::PutOp>(&operation)) {
    if (put->lease != 0 && (leases.empty() || leases.back() != put->lease)) {
      leases.push_back(put->lease);
    }
  } else if constexpr (std::is_same_v<Operation, mvcc::Command>) {
    txn = std::get_if<mvcc::TxnOp>(&operation);
    if (const auto* revoke = std::get_if<mvcc::LeaseRevokeOp>(&operation)) {
      leases.push_back(revoke->id);
    }
  } else if (const auto* nested = std::get_if<std::unique_ptr<mvcc::TxnOp>>(&operation)) {
    txn = nested->get();
  }
  if (txn == nullptr) return;
  for (const mvcc::Op& op : txn->success) AddUsedLeases(op, leases);
  for (const mvcc::Op& op : txn->failure) AddUsedLeases(op, leases);
}

}  // namespace

StateAccess::StateAccess(io::Loop& loop, const Options& options, mvcc::Store& store, CorePort& core,
                         Forwarder& forwarder)
    : loop_(loop),
      options_(options),
      store_(store),
      core_(core),
      forwarder_(forwarder),
      authenticator_(loop, {options.auth, [this] { return view().rules.get(); },
                            [this] { return options_.cluster_id; },
                            options.host == nullptr ? nullptr : &options.host->clock(),
                            options.node, process::MakeJwtWorker(options.host, loop, options.auth),
                            /*issues_tokens=*/true}),
      reads_(loop,
             {options.index, options.cluster_id, options.host, options.memory, options.tuning,
              &authenticator_, [this] { turns_.Now(); }, options.tracing},
             store, core),
      channel_(loop, options.index, core),
      turns_(loop, *this) {
  reads_.SetFacts(facts_);
}

void StateAccess::Read(const api::Request& request, ReadBody&& body,
                       std::unique_ptr<api::Replier> replier, Revision revision) {
  reads_.Add(request, revision, std::move(body), std::move(replier));
  turns_.Now();
}

void StateAccess::Survey(const api::Request& request, node::Survey survey,
                         std::unique_ptr<api::Replier> replier) {
  reads_.AddSurvey(request, std::move(survey), std::move(replier));
}

void StateAccess::Write(const api::Request& request, const mvcc::Command& command,
                        EncodeResult encode, std::unique_ptr<api::Replier> replier) {
  const api::MethodInfo& info = *api::FindMethod(request.method);
  if (const Status status = api::CheckSize(info, request.bytes.size(), options_.limits);
      !status.ok()) {
    return replier->FailNotProposed(status);
  }
  if (!facts_->is_leader) return Forward(request, std::move(replier));
  const mvcc::ReadView& newest = view();
  const mvcc::Error refusal =
      AccessOf(newest, request).CheckCommand(command, mvcc::LeaseKeysOf(newest));
  if (refusal != mvcc::Error::kNone) return RefuseOrConfirm(refusal, request, std::move(replier));
  UsedLeases leases;
  AddUsedLeases(command, leases);
  if (!leases.empty() && !PermitLeases(leases, request, replier)) return;
  // Applying it would refuse it too, but the log has no room for what is refused.
  if (HasNoSpace(*facts_) && mvcc::NeedsSpace(command) && !facts_->attached) {
    return replier->FailNotProposed(api::ToStatus(api::EtcdError::kNoSpace));
  }
  const mvcc::CommandCost cost = store_.CostOf(newest, command);
  if (const Status status = CheckWriteCost(command, cost, options_.memory, *facts_->version);
      !status.ok()) {
    return replier->FailNotProposed(status);
  }
  if (request.span) request.span->BeginPhase("propose");
  if (facts_->attached && !std::holds_alternative<mvcc::AlarmOp>(command)) {
    return WriteToEtcd(request, command, std::move(replier));
  }
  WriteIntent intent;
  intent.cost = cost;
  intent.source = api::StampSourceOf(request.client());
  const mvcc::Actor actor = authenticator_.ActorOf(newest.rules.get(), request.principal);
  intent.payload = mvcc::EncodeCommand(command, actor);
  intent.deadline = request.deadline;
  intent.user = Crc32c(0, actor.user);
  intent.client = Mix64(request.origin.high + request.origin.port) + request.origin.low;
  intent.payload_crc = Entry::PayloadCrc(intent.payload);
  intent.token = writes_.Add({std::move(replier), request, encode});
  intents_.push_back(std::move(intent));
  turns_.Now();
}

// etcd gets the write from root, and checks nothing. Rights on a lease depend on its keys, which
// this node must therefore know as of a ReadIndex round. While rounds are held up, etcd is asked.
void StateAccess::WriteToEtcd(const api::Request& request, const mvcc::Command& command,
                              std::unique_ptr<api::Replier> replier) {
  constexpr Micros kRoundsHeldAfter = 2 * kSecond;
  if (request.rules_confirmed) return etcd_.Pass(request, std::move(replier));
  const mvcc::ReadView& newest = view();
  std::set<std::int64_t> leases;
  AccessOf(newest, request).CheckCommand(command, [&leases](std::int64_t id, auto, auto&) {
    leases.insert(id);
    return false;
  });
  const bool current =
      mvcc::IsReadable(newest.attachment) && loop_.now() - newest.fresh_as_of < kRoundsHeldAfter;
  if (!leases.empty() && current) return ConfirmRules(request, std::move(replier));
  etcd_.PassIfPermitted(request, std::move(replier), auth::Right::kWrite, std::move(leases));
}

void StateAccess::StartUnlessCanceled(std::unique_ptr<api::Replier> replier, Start start) {
  starting_.emplace_back(std::move(replier), std::move(start));
  turns_.Now();
}

void StateAccess::Forward(const api::Request& request, std::unique_ptr<api::Replier> replier) {
  StartUnlessCanceled(std::move(replier), [this, request](std::unique_ptr<api::Replier> to) {
    SendToLeader(request, std::move(to));
  });
}

void StateAccess::SendToLeader(const api::Request& request, std::unique_ptr<api::Replier> replier) {
  if (request.hops > kHopsMax) {
    return replier->FailNotProposed(api::ToStatus(api::EtcdError::kNoLeader));
  }
  if (facts_->leader == facts_->node ||
      (facts_->leader == NodeId() && !forwarder_.FindDetour(request.hops))) {
    return Park(request, std::move(replier));
  }
  forwarder_.ToLeader(request, api::MarkResponse(request, loop_, marks(), std::move(replier)));
}

bool StateAccess::Permit(api::Clearance clearance, const api::Request& request,
                         std::unique_ptr<api::Replier>& replier) {
  const mvcc::ReadView& newest = view();
  const mvcc::Error error = api::CheckClearance(AccessOf(newest, request), clearance);
  const api::MethodInfo* const info = api::FindMethod(request.method);
  if (error != mvcc::Error::kNone) {
    RefuseOrConfirm(error, request, std::move(replier));
  } else if (clearance == api::Clearance::kRoot && info->writes && facts_->is_leader &&
             newest.term < facts_->term) {
    // Some of these are not checked at apply, and a new leader may not have applied the last
    // change to the rules yet.
    Park(request, std::move(replier));
  } else if (info != nullptr && !request.rules_confirmed &&
             (RulesAreStale(newest, options_.auth, loop_.now()) ||
              (clearance != api::Clearance::kCluster && AwaitsRecovery(request.method, *facts_)))) {
    ConfirmRules(request, std::move(replier));
  } else {
    return true;
  }
  return false;
}

bool StateAccess::PermitLeases(std::span<const std::int64_t> leases, const api::Request& request,
                               std::unique_ptr<api::Replier>& replier) {
  const std::string_view scope = api::LeaseScopeOf(request.bytes);
  if (scope.empty()) return true;
  const mvcc::ReadView& newest = view();
  const bool authenticates = auth::IsEnabled(newest.rules.get());
  const mvcc::Error error =
      authenticates ? AccessOf(newest, request).CheckRoot() : mvcc::Error::kPermissionDenied;
  if (error == mvcc::Error::kNone) return true;
  const mvcc::KeyRange inside = api::KeysOfNamespace(scope);
  const auth::LeaseKeys keys = mvcc::LeaseKeysOf(newest);
  const auto foreign = [&](std::int64_t id) {
    return api::FindKeyOutside(inside, id, keys).has_value();
  };
  if (newest.term < facts_->term) {
    // Nothing checks this at apply, and a new leader may not have applied every key yet.
    Park(request, std::move(replier));
  } else if (std::ranges::none_of(leases, foreign)) {
    return true;
  } else if (!request.rules_confirmed && ShouldConfirm(error, *facts_)) {
    ConfirmRules(request, std::move(replier));  // the key may be gone by now
  } else if (authenticates) {
    Refuse(error, request, *replier);
  } else {
    const Status refusal = api::LeaseOutsideRefusal(request.method);
    authenticator_.Audit(api::ActivityOf(request), "a client of namespace " + auth::Quoted(scope),
                         refusal);
    replier->Fail(refusal);
  }
  return false;
}

void StateAccess::Refuse(mvcc::Error error, const api::Request& request, api::Replier& replier) {
  replier.Fail(authenticator_.Refuse(error, request.principal, api::ActivityOf(request)));
}

void StateAccess::RefuseOrConfirm(mvcc::Error error, const api::Request& request,
                                  std::unique_ptr<api::Replier> replier) {
  if (request.rules_confirmed || !ShouldConfirm(error, *facts_)) {
    return Refuse(error, request, *replier);
  }
  ConfirmRules(request, std::move(replier));
}

void StateAccess::ConfirmRules(api::Request request, std::unique_ptr<api::Replier> replier) {
  api::Request round;
  round.principal = api::kClusterPrincipal;
  round.deadline = std::min(request.deadline, loop_.now() + api::kDefaultTimeout);
  request.rules_confirmed = true;
  Question again = [this, request](const mvcc::ReadView& /*view*/, std::unique_ptr<api::Replier> to,
                                   const api::Served& /*served*/) {
    options_.node->Serve(request, std::move(to));
  };
  Read(round, std::move(again), std::move(replier));
}

void StateAccess::Park(const api::Request& request, std::unique_ptr<api::Replier> replier) {
  if (parked_.size() == 0) parked_retry_at_ = loop_.now() + kParkedRetry;
  parked_.Add({std::move(replier), request, nullptr});
  turns_.Now();
}

void StateAccess::ProposeAwaited() {
  std::vector<WriteIntent> intents = std::exchange(intents_, {});
  std::erase_if(intents, [this](const WriteIntent& intent) {
    if (writes_.Find(intent.token)->replier->IsAwaited()) return false;
    writes_.Take(intent.token).replier->Fail(api::ToStatus(api::EtcdError::kCanceled));
    return true;
  });
  if (!intents.empty()) core_.Propose(options_.index, std::move(intents));
}

void StateAccess::OnTurn(Time now) {
  for (auto& [replier, start] : std::exchange(starting_, {})) {
    replier->IsAwaited() ? start(std::move(replier))
                         : replier->Fail(api::ToStatus(api::EtcdError::kCanceled));
  }
  reads_.OnTurn(COPPICE_MUTANT(kAdmitByEarlierClock) ? loop_.wake_time() : now);
  if (!intents_.empty()) ProposeAwaited();
  if (now >= work_at_) WorkOff(now);
  work_at_ = NextWork(now);
  turns_.At(std::min(work_at_, reads_.NextDeadline()));
}

// What can come in any number: a slice of it each turn.
void StateAccess::WorkOff(Time now) {
  Expire(now);
  if (now >= parked_retry_at_) RetryParked();
  for (std::size_t i = 0; i < kPerTurnMax && !outcomes_.empty(); ++i) {
    WriteOutcome outcome = std::move(outcomes_.front());
    outcomes_.pop_front();
    TakeOutcome(outcome);
  }
  if (now >= held_check_at_) WithdrawAbandoned(now);
  const Time until = parked_.sweeping() ? loop_.Refresh() + kMillisecond : now;
  for (std::size_t i = 0; i < kPerTurnMax && parked_.sweeping(); ++i) {
    PendingWrite parked = parked_.TakeSwept();
    options_.node->Serve(parked.request, std::move(parked.replier));
    if (loop_.Refresh() >= until) break;  // a large transaction is slow to parse
  }
}

void StateAccess::Expire(Time now) {
  const Status timeout = api::ToStatus(api::EtcdError::kTimeout);
  std::size_t left = kPerTurnMax;
  for (; left > 0 && writes_.NextDeadline() <= now; --left) {
    writes_.TakeExpired(now).replier->Fail(timeout);
  }
  for (; left > 0 && parked_.NextDeadline() <= now; --left) {
    parked_.TakeExpired(now).replier->FailNotProposed(timeout);
  }
}

// Repliers do not report a cancellation, so the held writes are polled.
void StateAccess::WithdrawAbandoned(Time now) {
  if (held_unchecked_ == 0) held_unchecked_ = held_.size();
  std::vector<std::uint64_t> abandoned;
  for (std::size_t i = 0; i < kPerTurnMax && held_unchecked_ > 0; ++i, --held_unchecked_) {
    const std::uint64_t token = held_.front();
    held_.pop_front();
    const PendingWrite* const pending = writes_.Find(token);
    if (pending != nullptr && pending->replier->IsAwaited()) {
      held_.push_back(token);
      continue;
    }
    abandoned.push_back(token);
    if (pending != nullptr) {
      writes_.Take(token).replier->Fail(api::ToStatus(api::EtcdError::kCanceled));
    }
  }
  held_check_at_ = held_unchecked_ == 0 ? now + kHeldCheckInterval : now;
  if (!abandoned.empty()) core_.Withdraw(options_.index, std::move(abandoned));
}

Time StateAccess::NextWork(Time now) const {
  if (parked_.sweeping() || !outcomes_.empty()) return now;
  const Time deadline = std::min({writes_.NextDeadline(), parked_.NextDeadline(),
                                  held_.empty() ? kNever : std::max(held_check_at_, now)});
  return parked_.size() > 0 ? std::min(deadline, parked_retry_at_) : deadline;
}

void StateAccess::ServeAsked(int slot) {
  reads_.ServeAsked(loop_.now(), slot);
  turns_.Now();
}

void StateAccess::WritesDone(std::vector<WriteOutcome> outcomes) {
  if (!outcomes_.empty() || outcomes.size() > kPerTurnMax) {
    std::move(outcomes.begin(), outcomes.end(), std::back_inserter(outcomes_));
    return turns_.Now();
  }
  // Applying a large batch has pushed its requests out of the CPU's cache.
  for (std::size_t i = 0; i < outcomes.size(); ++i) {
    if (i + 2 * kPrefetchAhead < outcomes.size()) {
      writes_.Prefetch(outcomes[i + 2 * kPrefetchAhead].token);
      const PendingWrite* const soon = writes_.Find(outcomes[i + kPrefetchAhead].token);
      if (soon != nullptr) PrefetchLines(soon->replier.get(), kReplierBytes);
    }
    TakeOutcome(outcomes[i]);
  }
}

void StateAccess::TakeOutcome(WriteOutcome& outcome) {
  if (outcome.kind == WriteOutcome::Kind::kHeld) {
    held_.push_back(outcome.token);
    if (const PendingWrite* held = writes_.Find(outcome.token)) held->replier->OnHeld();
    return turns_.Now();
  }
  PendingWrite pending = writes_.Take(outcome.token);
  if (pending.replier == nullptr) return;
  if (pending.request.span) options_.tracing->writes.AddSpans(outcome.index, pending.request.span);
  switch (outcome.kind) {
    case WriteOutcome::Kind::kApplied:
      return ReplyApplied(pending, outcome);
    case WriteOutcome::Kind::kBusy:
      return pending.replier->FailNotProposed(
          api::ToStatus(api::EtcdError::kRequestTooManyRequests));
    case WriteOutcome::Kind::kHeld:  // handled above
    case WriteOutcome::Kind::kUnknown:
      return pending.replier->Fail(api::ToStatus(api::EtcdError::kLeaderChanged));
    case WriteOutcome::Kind::kNotProposed:
      // The leader has moved, or has no room yet for a write of this cost.
      return Forward(pending.request, std::move(pending.replier));
  }
}

void StateAccess::ReplyApplied(PendingWrite& pending, WriteOutcome& outcome) {
  mvcc::CommandResult& result = outcome.result;
  if (auth::IsRefusal(result.error)) return Refuse(result.error, pending.request, *pending.replier);
  if (result.error != mvcc::Error::kNone) {
    return pending.replier->Fail(api::ToStatus(result.error));
  }
  if (result.dropped) return pending.replier->Fail(ResultDropped());
  const api::ResponseHeader header{facts_->cluster_id, facts_->node, result.revision, outcome.term};
  api::Served served;
  served.by = facts_->node;
  served.keys = outcome.keys;
  served.work = outcome.work;
  if (ReturnedBytes(result) >= LargeResponse::kBytesMin && options_.host != nullptr) {
    const io::Origin client = pending.request.origin;
    return reads_.workers().AddJob(
        std::make_unique<LargeResponse>(std::move(pending), header, std::move(result), served,
                                        options_.memory),
        client);
  }
  std::string bytes;
  pending.encode(header, result, bytes);
  const std::string_view piece = bytes;
  pending.replier->Ok({&piece, 1}, served);
}

void StateAccess::FactsChanged(const FactsPtr& facts) {
  facts_ = facts;
  reads_.SetFacts(facts);
  forwarder_.FactsChanged(facts);
  channel_.FactsChanged();
  RetryParked();
  if (!parked_.sweeping()) return;
  work_at_ = 0;
  turns_.Now();
}

// Also from time to time: a leader whose hand-over failed leads on, and no fact changes.
void StateAccess::RetryParked() {
  parked_retry_at_ = loop_.now() + kParkedRetry;
  if (parked_.size() == 0) return;
  if (facts_->leader != NodeId() || forwarder_.FindDetour(0)) parked_.BeginSweep();
}

}  // namespace coppice::node
