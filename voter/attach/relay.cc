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
constexpr Micros kPassTimeoutMax = 600 * kSecond;

bool IsWrite(const node::EtcdQuestion& question) {
  return api::FindMethod(question.method)->writes;
}

bool IsLogin(const node::EtcdQuestion& question) {
  return question.method == api::Method::kAuthenticate;
}

}  // namespace

void Answer(Context& context, const node::EtcdQuestion& question, node::EtcdAnswer answer) {
  answer.loop = question.loop;
  answer.token = question.token;
  context.out.answers.push_back(std::move(answer));
}

void Relay::Pass(Session& session, node::EtcdQuestion question) {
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
  session_ = &session;
  std::string request = IsLogin(question) ? question.request : std::move(question.request);
  const CallId call = session.connection.calls.Start(
      {.method = question.method, .request = std::move(request)}, timeout,
      [this, number](Reply& reply) { Take(number, reply); });
  passed_.emplace(number, Passed{std::move(question), bytes, session.connection.link, call});
}

void Relay::Take(std::uint64_t number, Reply& reply) {
  const node::EtcdQuestion& question = passed_.at(number).question;
  const Status& status = reply.status;
  if (status.ok() && IsLogin(question)) {
    return session_->users.LoggedIn(question.request, [this, number] { Hold(number, {}); });
  }
  if (status.ok() && session_ != nullptr && !COPPICE_MUTANT(kLateKeepAlive)) {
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
  passed.link = 0;
  passed.bytes += response.size();
  bytes_ += response.size();
  if (!IsWrite(passed.question)) session_->fence.ClearAt(context_.now);  // starts its check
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

// A cutover gives each lease its full TTL, so it honours every renewal that came before it.
void Relay::Step(std::span<const Round> confirmed) {
  if (std::ranges::find(confirmed, round_, &Round::id) != confirmed.end()) confirmed_ = round_;
  const bool detached = context_.replica.mode() >= mvcc::AttachMode::kOwn;
  if (detached && session_ != nullptr && !COPPICE_MUTANT(kLateKeepAlive)) SessionEnded();
  ReleaseWrites();
  for (; !held_.empty(); held_.pop_front()) {
    Held& held = held_.front();
    const bool proven = session_->fence.ClearAt(held.arrived) && held.after < confirmed_;
    if (!proven && !session_->fence.MayBeOurs() && !session_->fence.Problem().empty()) {
      const std::string why = "coppice: " + session_->fence.Problem();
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
  bytes_ -= passed.mapped().bytes;
  logins_ -= IsLogin(passed.mapped().question) ? 1 : 0;
  Answer(context_, passed.mapped().question, std::move(answer));
}

void Relay::SessionEnded() {
  for (auto at = passed_.begin(); at != passed_.end();) {
    const auto& [number, passed] = *at++;
    if (IsWrite(passed.question)) continue;
    session_->connection.calls.Cancel(passed.call);
    Finish(number, {.again = true});
  }
  held_.clear();
  confirmed_ = round_;
  session_ = nullptr;
  ReleaseWrites();
}

void Relay::Disconnected(LinkId link) {
  for (auto at = passed_.begin(); at != passed_.end();) {
    const auto& [number, passed] = *at++;
    if (passed.link != link) continue;
    Finish(number, {.status = api::ToStatus(api::EtcdError::kTimeoutDueToConnectionLost)});
  }
}

}  // namespace coppice::attach
