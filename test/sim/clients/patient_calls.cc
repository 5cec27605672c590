#include "test/sim/clients/patient_calls.h"

#include <fmt/format.h>

#include <utility>

#include "common/api/errors.h"
#include "etcd/rpc.pb.h"
#include "test/sim/clients/account.h"
#include "test/sim/clients/record.h"

namespace coppice::sim {
namespace {

// A lost write is repeated after this time. Logins wait for their turn instead.
constexpr Micros kAttemptTimeout = 5 * kSecond;
constexpr Micros kAttemptPauseMax = 400 * kMillisecond;

}  // namespace

struct PatientCalls::Attempt final : CallEvents {
  Attempt(PatientCalls& calls, const Ask& ask, Then on_end)
      : owner(calls), completes(ask.completes), then(std::move(on_end)) {}

  void OnMessage(std::string_view bytes) override {
    message = bytes;
    if (completes != nullptr && completes(bytes)) End(OkStatus());
  }
  void OnEnd(const CallEnd& end) override {
    const bool early = completes != nullptr && end.status.ok();
    End(early ? MakeStatus(StatusCode::kUnavailable, "the stream has ended") : end.status);
  }
  void End(const Status& status) {
    const Then done = std::move(then);
    const Reply reply{status, std::move(message)};
    owner.attempts_.remove_if([this](const auto& each) { return each.get() == this; });
    done(reply);
  }

  PatientCalls& owner;
  const std::function<bool(std::string_view)> completes;
  Then then;
  std::string message;
  std::unique_ptr<Call> call;
};

PatientCalls::Ask LoginAt(int endpoint, const std::string& password) {
  etcdserverpb::AuthenticateRequest request;
  request.set_name("root");
  request.set_password(password);
  return AskFor("core-logins", endpoint, "/etcdserverpb.Auth/Authenticate", request);
}

void PatientCalls::After(Micros delay, std::function<void()> task) {
  world_.plain.After(delay, [alive = alive_, task = std::move(task)] {
    if (*alive) task();
  });
}

void PatientCalls::Try(const Ask& ask, Micros timeout, Then then) {
  Attempt& attempt =
      *attempts_.emplace_back(std::make_shared<Attempt>(*this, ask, std::move(then)));
  CallOptions options = ask.options;
  options.timeout = timeout;
  options.token = token_;
  attempt.call =
      (ask.confined ? world_.confined : world_.plain).Open(ask.endpoint, options, attempt);
  attempt.call->Send(ask.request);
  if (ask.completes == nullptr) attempt.call->HalfClose();
}

void PatientCalls::Insist(Ask ask, Then then) {
  Begin(std::make_shared<Insisting>(Insisting{std::move(ask), std::move(then)}));
}

void PatientCalls::LogIn(int endpoint, Then then) {
  Begin(std::make_shared<Insisting>(Insisting{LoginAt(endpoint, ""), std::move(then), true}));
}

void PatientCalls::Begin(const InsistingPtr& call) {
  ExpectWithin(kProgressMax, call);
  Repeat(call);
}

void PatientCalls::ExpectWithin(Micros time, const InsistingPtr& call) {
  After(time, [this, call, paused = world_.paused] {
    if (call->done) return;
    if (world_.paused > paused) return ExpectWithin(world_.paused - paused, call);
    const Ask& ask = call->ask;
    world_.violated(
        fmt::format("P1-{}", ask.kind.substr(ask.kind.find('-') + 1)),
        fmt::format("{} at {} is not done after {} s and {} failed attempts; the last said: {}",
                    ask.options.path,
                    world_.plain.endpoints()[static_cast<std::size_t>(ask.endpoint)].name,
                    kProgressMax / kSecond, call->last.attempts, MessageOf(call->last.status)));
  });
}

void PatientCalls::Repeat(const InsistingPtr& call) {
  if (call->is_login) call->ask = LoginAt(call->ask.endpoint, PasswordOf("root", second_password_));
  Try(call->ask, call->is_login ? kProgressMax : kAttemptTimeout, [this, call](const Reply& reply) {
    call->last = {reply.status, reply.message, call->last.attempts + 1};
    Answered(call);
  });
}

void PatientCalls::Answered(const InsistingPtr& call) {
  const Reply& reply = call->last;
  call->done = call->is_login ? TakeLogin(reply)
                              : reply.status.ok() || (reply.attempts > 1 &&
                                                      reply.status.code() == call->ask.repeated);
  if (call->done) {
    if (reply.status.ok()) world_.coverage.Add(call->ask.kind);
    return call->then(reply);
  }
  After(rng_.Between(kAttemptPauseMax / 4, kAttemptPauseMax), [this, call] {
    const bool refused = RefusalIn(MessageOf(call->last.status)) != mvcc::Error::kNone;
    if (call->is_login || !refused) return Repeat(call);
    LogIn(login_endpoint_, [this, call](const Reply& /*login*/) { Repeat(call); });
  });
}

bool PatientCalls::TakeLogin(const Reply& reply) {
  if (reply.status == api::ToStatus(api::EtcdError::kAuthFailed)) {
    second_password_ = !second_password_;
  }
  if (!reply.status.ok() && reply.status != api::ToStatus(api::EtcdError::kAuthNotEnabled)) {
    return false;
  }
  etcdserverpb::AuthenticateResponse response;
  response.ParseFromString(reply.message);
  token_ = response.token();
  return true;
}

}  // namespace coppice::sim
