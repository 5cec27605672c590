#include "voter/attach/follower.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "common/api/wire/parse.h"
#include "common/base/coding.h"
#include "common/base/log.h"
#include "voter/attach/survey.h"

namespace coppice::attach {
namespace {

constexpr Backoff kReconnect(50 * kMillisecond, 2 * kSecond);  // per pass over the endpoints
constexpr Micros kSettledAfter = 10 * kSecond;
constexpr Micros kHungAfter = 500 * kMillisecond;
constexpr Micros kHungLoadAfter = 2 * kSecond;        // leaving the member wastes a snapshot
constexpr Micros kWritesWaitMax = 15 * kSecond;       // for a usable member
constexpr Micros kTimeToRefuse = 500 * kMillisecond;  // so that the client learns the cause
constexpr Micros kMoveInterval = 60 * kSecond;  // to etcd's leader; each move restarts the watch
constexpr std::size_t kSurveysMax = 64;
constexpr const char* kNoFlag =
    "the leader was started without --attach-etcd; give it to all voters";

}  // namespace

Follower::Follower(const Environment& environment, std::uint64_t own_cluster)
    : own_cluster_(own_cluster),
      options_(environment.options),
      store_(environment.store),
      context_(environment.context),
      connections_(environment.connections),
      relay_(environment.relay),
      cutover_(context_, store_, own_cluster),
      relayed_at_(context_.now),
      logged_(options_.endpoints.size()),
      unhealthy_since_(context_.now) {}

void Follower::Step(Input input) {
  log_.Step(input.proposed);
  rounds_.Take(input);
  if (session_) {
    for (Reply& reply : input.replies) session_->calls.Take(std::move(reply));
    session_->calls.Expire();
    CheckConnection(*session_);
    if (!session_->calls.failure().empty()) EndSession();
  }
  if (context_.replica.caught_up) {
    LogDivergence();
    cutover_.Step(session_ ? &*session_ : nullptr, log_);
  }
  for (node::EtcdQuestion& question : input.questions) Take(std::move(question));
  if (session_) StepSession(*session_);
  if (session_ && !session_->calls.failure().empty()) EndSession();
  // The back-off of an outage must not outlast it.
  if (std::exchange(cut_off_, connections_.cut_off()) && !cut_off_) {
    connect_at_ = 0;
    failures_ = 0;
  }
  if (ShouldConnect() && options_.endpoints.empty()) {
    if (std::exchange(failure_, kNoFlag).empty()) COPPICE_LOG(kError, "attach: {}", kNoFlag);
    connect_at_ = kNever;
  } else if (ShouldConnect() && context_.now >= connect_at_) {
    BeginSession();
  }
  if (relay_.sessionless() && (!divergence_.empty() || (cut_off_ && !connections_.CanPoll())))
    relay_.WithdrawRenewals();
  relay_.Hedge(connections_);
  relay_.Step(input.confirmed, session_ && session_->check.passed() ? &session_->fence : nullptr);
  rounds_.Release(
      session_ ? &session_->fence : nullptr,
      session_ && session_->usable() && context_.replica.mode() != mvcc::AttachMode::kLoading);
}

void Follower::BeginSession() {
  Connection& connection = connections_.Choose(next_endpoint_);
  Session& session = session_.emplace(context_, options_, store_, own_cluster_, connection);
  if (connection.ping.works && context_.replica.mode() != mvcc::AttachMode::kNone) {
    session.users.PollEarly();
  } else {
    asks_early_ = false;
  }
}

void Follower::CheckConnection(Session& session) {
  if (!session.connection.lost.empty()) return session.calls.Fail(session.connection.lost);
  const bool loads = session.copier && session.copier->uses_snapshot();
  const bool has_snapshot = loads || (cutover_.running() && !cutover_.holds_writes());
  if (connections_.Overtaken(session.connection, has_snapshot ? kHungLoadAfter : kHungAfter)) {
    session.calls.Fail("it does not answer, and another member does");
  } else if (!loads && !cutover_.running() && context_.now >= may_move_at_ &&
             connections_.FasterLeader(session.connection, kHungAfter) != nullptr) {
    may_move_at_ = context_.now + kMoveInterval;
    session.calls.Fail("it is slow, and etcd's leader is faster");
  }
}

// A session starts from the applied state, so nothing may be on its way into the log.
bool Follower::ShouldConnect() const {
  const Replica& replica = context_.replica;
  if (session_ || !replica.caught_up || !log_.idle() || !divergence_.empty()) return false;
  if (replica.mode() == mvcc::AttachMode::kNone) return !options_.endpoints.empty();
  return replica.mode() < mvcc::AttachMode::kOwn;
}

// The order is that of priority in the log. No key is copied under rules that may be out of date.
void Follower::StepSession(Session& session) {
  const Replica& replica = context_.replica;
  if (replica.mode() == mvcc::AttachMode::kOwn) {
    session.users.Stop();
    return WatchOldEtcd(session);
  }
  if (session.check.passed()) {
    // CheckConnection leaves a member that alone has no leader.
    session.calls.OutlastElections();
    session.inspector.Step(log_);
    if (replica.mode() != mvcc::AttachMode::kNone) session.users.Step(log_);
    if (replica.mode() != mvcc::AttachMode::kNone) session.monitor.Step(log_);
    if (session.inspector.TakeAlarmHint()) session.fence.ClearAborted();
    if (session.relays()) relayed_at_ = context_.now;
    if (!session.copier && session.relays() && session.barrier.has_mark() &&
        context_.now >= copy_at_) {
      session.copier.emplace(Copier::Environment{context_, session.connection, session.calls,
                                                 session.barrier, store_, options_.limits});
    }
  }
  if (session.copier) {
    const bool may_copy = session.users.fresh() && replica.memory_shortage.empty();
    session.copier->Step(log_, may_copy);
  }
  if (replica.mode() != mvcc::AttachMode::kLoading) {
    if (session.relays() || asks_early_) rounds_.AskBarrier(session.barrier);
    if (session.relays()) rounds_.AskFence(session.fence);
  }
  session.barrier.Step();
  if (!session.usable() || !session.copier->caught_up()) {
    if (std::exchange(healthy_since_, kNever) != kNever) unhealthy_since_ = context_.now;
  } else if (healthy_since_ == kNever) {
    healthy_since_ = context_.now;
    failure_.clear();
    reload_.Reset();
    if (std::exchange(logged_[session.endpoint], "following") == "following") return;
    COPPICE_LOG(kInfo, "attach: following etcd {} at {}, from revision {}", session.check.version(),
                options_.endpoints[session.endpoint], replica.revision);
  }
}

// The connection that completed the cutover stays until etcd is stopped.
void Follower::WatchOldEtcd(const Session& session) {
  const Revision revision = session.copier ? session.copier->received() : 0;
  if (revision <= cutover_.final_revision() || !failure_.empty()) return;
  failure_ = fmt::format(
      "etcd has taken writes after the cutover at revision {}, and this cluster lacks them: its "
      "alarm was cleared; stop etcd",
      cutover_.final_revision());
  COPPICE_LOG(kError, "attach: {}", failure_);
}

void Follower::EndSession() {
  const Session& session = *session_;
  const std::string why =
      fmt::format("etcd at {}: {}", options_.endpoints[session.endpoint], session.calls.failure());
  const bool attached = context_.replica.mode() < mvcc::AttachMode::kOwn;
  foreign_ = session.check.foreign() ? foreign_ + 1 : 0;
  // One wrong URL among right ones is a mistake in the flags, and not a replaced etcd.
  if (foreign_ == options_.endpoints.size()) divergence_ = why;
  if (session.calls.diverged()) divergence_ = session.calls.failure();
  if (attached) failure_ = why;
  if (attached && std::exchange(logged_[session.endpoint], why) != why) {
    COPPICE_LOG(kWarn, "attach: cannot follow {}", why);
  }
  asks_early_ = healthy_since_ != kNever;
  if (healthy_since_ != kNever) {
    if (context_.now - healthy_since_ >= kSettledAfter) failures_ = 0;
    unhealthy_since_ = context_.now;
  }
  healthy_since_ = kNever;
  connect_at_ = context_.now + kReconnect.After(failures_++ / options_.endpoints.size());
  if (session.copier && session.copier->uses_snapshot()) {
    copy_at_ = context_.now + reload_.Next();
  }
  const Connection* const faster = connections_.FasterLeader(session.connection, kHungAfter);
  next_endpoint_ =
      faster != nullptr ? faster->endpoint : (session.endpoint + 1) % options_.endpoints.size();
  const bool hung = connections_.Overtaken(session.connection, kHungAfter);
  rounds_.ConnectionEnded(session.check.passed() && session.connection.continuous);
  DropSession();
  if (hung) relay_.WithdrawRenewals();
  cutover_.ConnectionEnded(why);
  AnswerSurveys({});
}

void Follower::DropSession() {
  relay_.SessionEnded();
  if (session_) session_->calls.CancelAll();
  session_.reset();
}

void Follower::LogDivergence() {
  if (divergence_.empty() || !log_.idle()) return;
  mvcc::Attachment state = context_.replica.state;
  if (state.mode >= mvcc::AttachMode::kOwn) return divergence_.clear();
  COPPICE_LOG(kError, "attach: this cluster has diverged from etcd, and stops serving: {}",
              divergence_);
  state.mode = mvcc::AttachMode::kDiverged;
  state.reason = divergence_;
  log_.Propose(std::move(state));
}

void Follower::Take(node::EtcdQuestion question) {
  const mvcc::AttachMode mode = context_.replica.mode();
  if (question.method >= api::Method::kAttachStatus) return TakeAdmin(std::move(question));
  if (mode == mvcc::AttachMode::kDiverged) {
    return Answer(context_, question, {.status = api::ToStatus(mvcc::Error::kDiverged)});
  }
  // Leases must outlast a cutover that is aborted.
  const bool renews = question.renews();
  const bool held = mode == mvcc::AttachMode::kOwn || (cutover_.holds_writes() && !renews);
  // A member without a leader would refuse the keep-alive, while another may take it.
  const bool elsewhere = renews && session_ && !session_->connection.ping.works &&
                         connections_.AnyAnswering() != nullptr;
  if (!held && !elsewhere && session_ && session_->relays()) {
    const std::uint64_t id = VarintFieldOf(question.request, 2);
    if (question.method == api::Method::kLeaseGrant && id != 0) {
      cutover_.Regranted(static_cast<std::int64_t>(id));
    }
    return relay_.Pass(*session_, std::move(question));
  }
  // A struggling etcd can take longer than a TTL to confirm the rules. The lease is renewed
  // meanwhile. A store with revisions has etcd's rules.
  if (renews && !held && divergence_.empty() && context_.replica.revision > 1) {
    if (Connection* const member = connections_.AnyAnswering()) {
      return relay_.Renew(*member, std::move(question));
    }
  }
  const Time refuse_at = std::min(relayed_at_ + kWritesWaitMax, question.deadline - kTimeToRefuse);
  if (held || failure_.empty() || context_.now < std::max(refuse_at, relayed_at_ + kSecond)) {
    return Answer(context_, question, {.again = true});
  }
  Answer(context_, question,
         {.status = MakeStatus(StatusCode::kUnavailable, "coppice: cannot use " + failure_)});
}

void Follower::TakeAdmin(node::EtcdQuestion question) {
  if (!context_.replica.caught_up) return Answer(context_, question, {.again = true});
  Session* const session = session_ ? &*session_ : nullptr;
  coppice::AttachCutoverRequest cutover;
  coppice::AttachStatusRequest status;
  const bool changes = question.method == api::Method::kAttachCutover;
  Status outcome = changes ? api::ParseMessage(question.request, cutover)
                           : api::ParseMessage(question.request, status);
  if (outcome.ok() && changes) {
    outcome = cutover.abort() ? cutover_.Abort() : cutover_.Start(session, cutover.force());
  }
  if (!outcome.ok() || !status.survey() || session == nullptr) {
    return Answer(context_, question,
                  {.status = outcome, .response = Report().SerializeAsString()});
  }
  if (surveys_.size() >= kSurveysMax) return Answer(context_, question, {.again = true});
  surveys_.push_back(std::move(question));
  if (surveys_.size() > 1) return;
  SurveyDirectUse(*session, options_, [this](const auto& uses) { AnswerSurveys(uses); });
}

void Follower::AnswerSurveys(const std::vector<coppice::EtcdMemberUse>& uses) {
  coppice::AttachStatusResponse report = Report();
  for (const coppice::EtcdMemberUse& use : uses) *report.add_direct_use() = use;
  for (const node::EtcdQuestion& question : std::exchange(surveys_, {})) {
    Answer(context_, question, {.response = report.SerializeAsString()});
  }
}

std::string Follower::Problem() const {
  const Replica& replica = context_.replica;
  if (replica.mode() == mvcc::AttachMode::kDiverged) return replica.state.reason;
  if (session_ && session_->copier && session_->copier->compares() && !cut_off_) {
    return "no connection to etcd has lasted, so linearizable reads and watches wait until the "
           "copy has been compared with it";
  }
  if (!failure_.empty() || !session_ || replica.mode() == mvcc::AttachMode::kOwn) return failure_;
  if (cut_off_ && session_->relays()) return "no member of etcd answers";
  if (!replica.memory_shortage.empty()) return "copying is paused: " + replica.memory_shortage;
  const bool stale = session_->copier && !session_->users.fresh();
  if (stale) return "requests wait until etcd's users and roles are read";
  if (std::string fenced = session_->fence.Problem(); !fenced.empty()) return fenced;
  const std::string& error = session_->inspector.error();
  const bool own_fence = CorruptMemberIn(error) == FenceId(own_cluster_, replica.state.attempts);
  if (error.empty() || own_fence || cutover_.running()) return {};
  const bool corrupt = error.find("CORRUPT") != std::string::npos;
  return fmt::format("etcd reports {}; resolve that at etcd's own endpoints{}", error,
                     corrupt ? ", unless another cluster's cutover has fenced this etcd" : "");
}

coppice::AttachStatusResponse Follower::Report() const {
  const mvcc::Attachment& state = context_.replica.state;
  const Figures now = figures();
  coppice::AttachStatusResponse report;
  const bool connecting = state.mode == mvcc::AttachMode::kNone && !options_.endpoints.empty();
  report.set_mode(static_cast<coppice::AttachStatusResponse::Mode>(
      connecting ? mvcc::AttachMode::kLoading : state.mode));
  if (session_ && session_->check.passed()) {
    report.set_endpoint(options_.endpoints[session_->endpoint]);
    report.set_etcd_version(session_->check.version());
    report.set_etcd_members(static_cast<std::uint32_t>(session_->check.members().size()));
  }
  report.set_etcd_cluster_id(state.etcd_cluster);
  report.set_etcd_revision(now.etcd_revision);
  report.set_revision(context_.replica.revision);
  report.set_lag_us(now.lag);
  report.set_verified_revision(state.verified_revision);
  report.set_verified_hash(state.verified_hash);
  const std::string fenced = cutover_.Warning();
  const std::string problem = Problem();
  report.set_problem(fenced + (fenced.empty() || problem.empty() ? "" : "; ") + problem);
  const bool loads = session_ && session_->copier && !cutover_.running();
  report.set_activity(loads ? session_->copier->activity() : cutover_.activity());
  report.set_cutover_running(cutover_.running());
  if (!cutover_.running() && state.mode < mvcc::AttachMode::kOwn) {
    report.set_cutover_error(cutover_.error().empty() ? state.reason : cutover_.error());
  }
  report.set_cutover_pause_us(cutover_.pause());
  return report;
}

Follower::Figures Follower::figures() const {
  const Replica& replica = context_.replica;
  Figures figures;
  if (replica.mode() >= mvcc::AttachMode::kOwn) return figures;
  figures.connected = session_ && session_->relays() && session_->copier && !cut_off_;
  figures.etcd_revision = replica.revision;
  figures.space = context_.etcd;
  if (session_ && session_->copier) {
    figures.etcd_revision = std::max(
        {replica.revision, session_->barrier.newest().revision, session_->copier->received()});
  }
  const Time since =
      healthy_since_ == kNever ? unhealthy_since_ : session_->copier->waiting_since();
  const bool attached = replica.mode() != mvcc::AttachMode::kNone || !options_.endpoints.empty();
  if (since != kNever && attached) figures.lag = context_.now - since;
  return figures;
}

void Follower::Stop() {
  context_.logins = {};
  DropSession();
  relay_.WithdrawRenewals();
  for (const node::EtcdQuestion& question : surveys_) Answer(context_, question, {.again = true});
}

Time Follower::NextDeadline() const {
  Time next = std::min({log_.NextDeadline(), cutover_.NextDeadline(), relay_.NextDeadline()});
  if (!divergence_.empty() && log_.idle()) return 0;
  if (ShouldConnect()) next = std::min(next, connect_at_);
  if (!session_) return next;
  next = std::min(next, session_->calls.NextDeadline());
  if (context_.replica.mode() == mvcc::AttachMode::kOwn) return next;
  next = std::min(next, session_->barrier.NextDeadline());
  if (!session_->check.passed()) return next;
  if (context_.replica.mode() != mvcc::AttachMode::kNone) {
    next = std::min(next, session_->users.NextDeadline());
  }
  return session_->copier ? std::min(next, session_->copier->NextDeadline()) : next;
}

}  // namespace coppice::attach
