#include "voter/attach/relay.h"

#include <algorithm>
#include <utility>

#include "common/api/methods.h"
#include "common/base/coding.h"
#include "common/base/mutant.h"

namespace coppice::attach {
namespace {

constexpr std::size_t kPassedMax = 10'000;
constexpr std::size_t kPassedBytesMax = 64U << 20;
constexpr std::size_t kLoginsMax = 32;     // each costs etcd a bcrypt hash
constexpr std::uint32_t kHeaderField = 1;  // of every response
constexpr std::uint32_t kHeaderRevisionField = 3;
constexpr Micros kCopyWaitMax = kSecond;
constexpr Micros kClearanceWaitMax = 500 * kMillisecond;
constexpr Micros kHedgeRenewalAfter = kSecond;
constexpr Micros kPassTimeoutMax = 600 * kSecond;

bool IsWrite(const node::EtcdQuestion& question) {
  return api::FindMethod(question.method)->writes;
}

bool IsLogin(const node::EtcdQuestion& question) {
  return question.method == api::Method::kAuthenticate;
}

}  // namespace

void Answer(Context& context, const node::EtcdQuestion& question, node::EtcdAnswer answer) {
  answer.call = question.call;
  context.out.answers.push_back(std::move(answer));
}

void Relay::Pass(Session& session, node::EtcdQuestion question) {
  session_ = &session;
  if (!IsWrite(question)) session.fence.ClearAt(context_.now);  // starts its check
  Start(session.connection, std::move(question), /*has_session=*/true);
}

void Relay::Renew(Connection& connection, node::EtcdQuestion question) {
  sessionless_ = true;
  context_.clearance.Covers(context_.now);  // starts its poll
  Start(connection, std::move(question), /*has_session=*/false);
}

void Relay::Start(Connection& connection, node::EtcdQuestion question, bool has_session) {
  if (passed_.size() >= kPassedMax || bytes_ >= kPassedBytesMax ||
      (IsLogin(question) && logins_ >= kLoginsMax)) {
    return Answer(context_, question, {.again = true});
  }
  const std::uint64_t number = ++last_number_;
  const std::size_t bytes = question.request.size();
  bytes_ += bytes;
  logins_ += IsLogin(question) ? 1 : 0;
  context_.writes += IsWrite(question) ? 1 : 0;
  const Micros timeout = std::clamp<Micros>(question.deadline - context_.now, 0, kPassTimeoutMax);
  if (question.method == api::Method::kLeaseKeepAlive) {
    renewals_.emplace(question.request, number);
    const Micros distance = std::min(connection.ping.round_trip, 2 * kHedgeRenewalAfter);
    hedges_.emplace_back(context_.now + distance + kHedgeRenewalAfter, number);
  }
  std::string request = IsWrite(question) ? std::move(question.request) : question.request;
  const CallId call =
      connection.calls.Start({.method = question.method, .request = std::move(request)}, timeout,
                             [this, number](Reply& reply) { Take(number, reply); });
  passed_.emplace(number, Passed{std::move(question), bytes, context_.now, has_session, &connection,
                                 connection.link, call});
}

// With slow disks, each member holds up keep-alives during its own commits, and etcd's leader also
// until it has confirmed its leadership.
void Relay::Hedge(Connections& connections) {
  for (; !hedges_.empty() && hedges_.front().first <= context_.now; hedges_.pop_front()) {
    const auto at = passed_.find(hedges_.front().second);
    if (at == passed_.end() || at->second.connection == nullptr) continue;
    const auto& [number, late] = *at;
    const auto take = [this, request = late.question.request,
                       through = last_number_](const Reply& reply) {
      if (reply.status.ok()) TakeRenewal(request, through, reply.message);
    };
    if (connections.Renew(late.question.request, late.link, take)) continue;
    hedges_.emplace_back(context_.now + kHedgeRenewalAfter, number);
  }
}

// A client repeats a late keep-alive, and its stream ends if any copy times out. One renewal
// answers all that were asked for before it was sent.
void Relay::TakeRenewal(const std::string& request, std::uint64_t through,
                        const std::string& response) {
  const auto end = renewals_.upper_bound({request, through});
  for (auto at = renewals_.lower_bound({request, 0}); at != end;) {
    const std::uint64_t number = (at++)->second;
    const Passed& passed = passed_.at(number);
    if (passed.connection == nullptr) continue;
    passed.connection->calls.Cancel(passed.call);
    Reply reply{.message = response};
    Take(number, reply);
  }
}

void Relay::Take(std::uint64_t number, Reply& reply) {
  const node::EtcdQuestion& question = passed_.at(number).question;
  const Status& status = reply.status;
  if (status.ok() && IsLogin(question)) {
    return session_->users.LoggedIn(question.request, [this, number] { Hold(number, {}); });
  }
  if (status.ok() && (session_ != nullptr || !IsWrite(question)) && !question.before_renewal &&
      !COPPICE_MUTANT(kLateKeepAlive)) {
    return Hold(number, std::move(reply.message));
  }
  if (IsError(status, api::EtcdError::kCorrupt) &&
      (session_ == nullptr || session_->fence.MayBeOurs())) {
    const bool fenced = context_.replica.mode() >= mvcc::AttachMode::kFencing;
    if (session_ != nullptr && !fenced) session_->fence.ClearAborted();
    return Finish(number, {.again = true});
  }
  // etcd refuses a call that requires a leader before it proposes anything.
  if (reply.unsent || IsError(status, api::EtcdError::kNoLeader) ||
      (status.code() == StatusCode::kUnavailable && !IsWrite(question))) {
    return Finish(number, {.again = true});
  }
  if (IsLost(status) || status.code() == StatusCode::kDeadlineExceeded) {
    reply.status = api::ToStatus(IsLost(status) ? api::EtcdError::kTimeoutDueToConnectionLost
                                                : api::EtcdError::kTimeout);
  }
  Finish(number, {.status = status, .response = std::move(reply.message)});
}

void Relay::Hold(std::uint64_t number, std::string response) {
  if (!passed_.contains(number)) return;  // a login that the cutover has overtaken
  Passed& passed = passed_.at(number);
  passed.connection = nullptr;
  passed.link = 0;
  passed.bytes += response.size();
  bytes_ += response.size();
  const auto revision = static_cast<Revision>(
      VarintFieldOf(BytesFieldOf(response, kHeaderField), kHeaderRevisionField));
  (IsWrite(passed.question) ? written_ : held_)
      .push_back({number, context_.now, context_.last_id, revision, std::move(response)});
}

// A serializable read after a write should find it, but a copy that lags must not hold up writes.
void Relay::ReleaseWrites() {
  const Replica& replica = context_.replica;
  const bool copying = session_ != nullptr && session_->copier && session_->copier->caught_up() &&
                       context_.now - kCopyWaitMax < session_->copier->waiting_since() &&
                       replica.memory_shortage.empty();
  for (; !written_.empty(); written_.pop_front()) {
    Held& write = written_.front();
    if (copying && replica.revision < write.revision && context_.now < write.arrived + kCopyWaitMax)
      return;
    Finish(write.number, {.response = std::move(write.response)});
  }
}

Time Relay::NextDeadline() const {
  return std::min(held_.empty() ? kNever : round_at_ + election_timeout_,
                  written_.empty() ? kNever : written_.front().arrived + kCopyWaitMax);
}

// A cutover gives each lease its full TTL, so it honours every renewal that was asked for before
// it. Some clients count the TTL from the response, so newer proof is worth a short wait. A long
// one would leave that proof just as old.
bool Relay::Unfenced(const Held& held, Fence* fence) {
  Clearance& clearance = context_.clearance;
  if (fence != nullptr ? fence->ClearAt(held.arrived) : clearance.Covers(held.arrived)) return true;
  const Time asked = passed_.at(held.number).asked;
  return context_.now >= held.arrived + kClearanceWaitMax && clearance.Covers(asked) &&
         clearance.alarm_seen_at < asked;
}

void Relay::Step(std::span<const Round> confirmed, Fence* fence) {
  if (std::ranges::find(confirmed, round_, &Round::id) != confirmed.end()) confirmed_ = round_;
  const bool detached = context_.replica.mode() >= mvcc::AttachMode::kOwn;
  if (detached && !COPPICE_MUTANT(kLateKeepAlive)) {
    if (session_ != nullptr) SessionEnded();
    WithdrawRenewals();
  }
  ReleaseWrites();
  for (; !held_.empty(); held_.pop_front()) {
    Held& held = held_.front();
    const bool proven = Unfenced(held, fence) && held.after < confirmed_;
    if (!proven && fence != nullptr && !fence->MayBeOurs() && !fence->Problem().empty()) {
      const std::string why = "coppice: " + fence->Problem();
      Finish(held.number, {.status = MakeStatus(StatusCode::kUnavailable, why)});
      continue;
    }
    if (!proven && context_.now < passed_.at(held.number).question.deadline) break;
    Finish(held.number, {.again = !proven, .response = std::move(held.response)});
  }
  const bool wanted = !held_.empty() && held_.back().after >= round_ && confirmed_ == round_;
  if (!wanted && context_.now < NextDeadline()) return;
  context_.out.confirm = round_ = ++context_.last_id;
  round_at_ = context_.now;
}

void Relay::Finish(std::uint64_t number, node::EtcdAnswer answer) {
  const auto passed = passed_.extract(number);
  renewals_.erase({passed.mapped().question.request, number});
  bytes_ -= passed.mapped().bytes;
  logins_ -= IsLogin(passed.mapped().question) ? 1 : 0;
  Answer(context_, passed.mapped().question, std::move(answer));
}

void Relay::Withdraw(bool renewals) {
  for (auto at = passed_.begin(); at != passed_.end();) {
    const auto& [number, passed] = *at++;
    if (passed.has_session || IsWrite(passed.question)) continue;
    if (!renewals && passed.question.renews()) continue;
    if (passed.connection != nullptr) passed.connection->calls.Cancel(passed.call);
    Finish(number, {.again = true});
  }
  std::erase_if(held_, [this](const Held& held) { return !passed_.contains(held.number); });
  // The last round may never be confirmed, and covers no answer that arrives from now on.
  if (held_.empty()) confirmed_ = round_;
}

void Relay::WithdrawRenewals() {
  if (std::exchange(sessionless_, false)) Withdraw(/*renewals=*/true);
}

void Relay::SessionEnded() {
  for (auto& [number, passed] : passed_) passed.has_session = false;
  sessionless_ = true;
  Withdraw(/*renewals=*/false);
  session_ = nullptr;
  ReleaseWrites();
}

void Relay::Disconnected(LinkId link) {
  for (auto at = passed_.begin(); at != passed_.end();) {
    const auto& [number, passed] = *at++;
    if (passed.link != link) continue;
    Finish(number, {.again = !IsWrite(passed.question),
                    .status = api::ToStatus(api::EtcdError::kTimeoutDueToConnectionLost)});
  }
}

}  // namespace coppice::attach
