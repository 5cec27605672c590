#include "voter/attach/relay.h"

#include <algorithm>
#include <utility>

#include "common/api/methods.h"
#include "common/base/mutant.h"

namespace coppice::attach {
namespace {

constexpr std::size_t kPassedMax = 10'000;
constexpr std::size_t kPassedBytesMax = 64U << 20;
constexpr std::size_t kLoginsMax = 32;  // each costs etcd a bcrypt hash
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
  std::string request = IsLogin(question) ? question.request : std::move(question.request);
  session.calls.Start({.method = question.method, .request = std::move(request)}, timeout,
                      [this, &session, number](Reply& reply) { Take(session, number, reply); });
  passed_.emplace(number, Passed{std::move(question), bytes});
}

// A fenced etcd goes on renewing leases. After a cutover they count from when it was applied, or
// from an election timeout after a successor took over, so no renewal may be answered later.
bool Relay::RoundHolds(const node::EtcdQuestion& question) const {
  return COPPICE_MUTANT(kLateKeepAlive) ||
         (context_.replica.mode() < mvcc::AttachMode::kOwn &&
          context_.now - question.confirmed_at <= election_timeout_);
}

void Relay::Take(Session& session, std::uint64_t number, Reply& reply) {
  const node::EtcdQuestion& question = passed_.at(number).question;
  const Status& status = reply.status;
  if (status.ok() && IsLogin(question)) {
    return session.users.LoggedIn(question.request, [this, number] {
      Finish(number, {.again = context_.replica.mode() == mvcc::AttachMode::kOwn});
    });
  }
  if (IsError(status, api::EtcdError::kCorrupt) && session.fence.MayBeOurs()) {
    if (context_.replica.mode() < mvcc::AttachMode::kFencing) session.fence.ClearAborted();
    return Finish(number, {.again = true});
  }
  const bool lost =
      status.code() == StatusCode::kUnavailable && !MessageOf(status).starts_with("etcdserver:");
  // etcd refuses a call that requires a leader before it proposes anything.
  if (IsError(status, api::EtcdError::kNoLeader) || (lost && !IsWrite(question)) ||
      (!IsWrite(question) && !IsLogin(question) && !RoundHolds(question))) {
    return Finish(number, {.again = true});
  }
  if (lost || status.code() == StatusCode::kDeadlineExceeded) {
    reply.status = api::ToStatus(lost ? api::EtcdError::kTimeoutDueToConnectionLost
                                      : api::EtcdError::kTimeout);
  }
  Finish(number, {.status = status, .response = std::move(reply.message)});
}

void Relay::Finish(std::uint64_t number, node::EtcdAnswer answer) {
  const auto passed = passed_.extract(number);
  bytes_ -= passed.mapped().bytes;
  logins_ -= IsLogin(passed.mapped().question) ? 1 : 0;
  Answer(context_, passed.mapped().question, std::move(answer));
}

void Relay::ConnectionEnded(const Status& unknown) {
  while (!passed_.empty()) {
    const auto& [number, passed] = *passed_.begin();
    Finish(number, {.again = !IsWrite(passed.question), .status = unknown});
  }
}

}  // namespace coppice::attach
