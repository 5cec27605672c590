#include "client/driver.h"

#include <time.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <utility>

#include "absl/time/time.h"
#include "client/renewer.h"
#include "common/base/check.h"
#include "common/base/printable.h"
#include "common/base/thread.h"

namespace coppice::client {
namespace {

std::uint64_t Seed() {
  return Mix64(static_cast<std::uint64_t>(Now())) ^ static_cast<std::uint64_t>(getpid());
}

RequestId IdOf(const Effect& effect) {
  return std::visit([](const auto& one) { return one.id; }, effect);
}

}  // namespace

Time Now() {
  timespec now{};
  clock_gettime(CLOCK_BOOTTIME, &now);
  return now.tv_sec * kSecond + now.tv_nsec / 1000;
}

Driver::Driver(const CoreOptions& options, const std::vector<std::string>& endpoints,
               const Tls& tls, const Credentials& credentials)
    : credentials_(credentials),
      attempt_timeout_(options.attempt_timeout),
      core_(options, Rng(Seed())),
      tokens_(credentials) {
  for (const std::string& endpoint : endpoints) {
    stubs_.push_back(std::make_unique<const Stubs>(endpoint, tls));
  }
  timer_ = TryStartThread([this] { RunTimer(); });
}

Driver::~Driver() {
  {
    absl::MutexLock lock(&mutex_);
    COPPICE_CHECK(mailboxes_.empty(), "a client outlives its calls and watchers");
    closing_ = true;
    timer_changed_.Signal();
  }
  if (timer_.joinable()) timer_.join();
}

void Driver::Start(Begin begin, Mailbox& mailbox) {
  absl::MutexLock lock(&mutex_);
  begin.id = mailbox.id = ++last_id_;
  // The constructor cannot report that the system refused the thread.
  if (!timer_.joinable()) timer_ = TryStartThread([this] { RunTimer(); });
  if (!timer_.joinable()) {
    mailbox.effects.emplace_back(Finish{begin.id, Outcome::kNotDone, ThreadRefused("time calls")});
    return;
  }
  mailboxes_.emplace(begin.id, &mailbox);
  StepLocked(begin);
}

void Driver::Put(const Input& input) {
  absl::MutexLock lock(&mutex_);
  StepLocked(input);
}

void Driver::StepLocked(const Input& input) {
  const Time deadline = core_.NextDeadline();
  Effects effects;
  core_.Step(Now(), input, effects);
  for (Effect& effect : effects) {
    const auto found = mailboxes_.find(IdOf(effect));
    Mailbox& mailbox = *found->second;
    if (std::holds_alternative<Abandon>(effect) && mailbox.running != nullptr) {
      mailbox.running->TryCancel();
    }
    if (std::holds_alternative<Finish>(effect)) mailboxes_.erase(found);
    mailbox.effects.push_back(std::move(effect));
    mailbox.arrived.Signal();
  }
  if (core_.NextDeadline() < deadline) timer_changed_.Signal();
}

Effect Driver::Take(Mailbox& mailbox) {
  absl::MutexLock lock(&mutex_);
  while (mailbox.effects.empty()) mailbox.arrived.Wait(&mutex_);
  Effect effect = std::move(mailbox.effects.front());
  mailbox.effects.pop_front();
  return effect;
}

bool Driver::HasEffects(Mailbox& mailbox) {
  absl::MutexLock lock(&mutex_);
  return !mailbox.effects.empty();
}

void Driver::SetRunning(Mailbox& mailbox, grpc::ClientContext* context) {
  absl::MutexLock lock(&mutex_);
  mailbox.running = context;
  // Whoever runs an attempt has taken all effects before; what is there now ends the attempt.
  if (context != nullptr && !mailbox.effects.empty()) context->TryCancel();
}

SessionRevision Driver::session() {
  absl::MutexLock lock(&mutex_);
  return core_.session();
}

bool Driver::Observe(const ReplyHeader& header) {
  absl::MutexLock lock(&mutex_);
  return core_.Observe(header);
}

SessionRevision Driver::CheckCluster(const Send& send, Mailbox& mailbox, const Token& token,
                                     std::uint64_t cluster_id) {
  const SessionRevision before = session();
  if (!send.in_session || before.Accepts(cluster_id)) return before;
  grpc::ClientContext context;
  const Time deadline = std::min(send.deadline, Now() + attempt_timeout_);
  Prepare({.deadline = deadline, .metadata = MetadataForProbe(before)}, context, token);
  etcdserverpb::RangeRequest request;
  request.set_key(std::string(1, '\0'));
  request.set_count_only(true);
  request.set_serializable(true);
  etcdserverpb::RangeResponse reply;
  const Stubs& server = stubs(send.endpoint);
  SetRunning(mailbox, &context);
  const grpc::Status status = server.kv->Range(&context, request, &reply);
  SetRunning(mailbox, nullptr);
  Put(SessionRefused{FailedBy(send, status, server).status});
  return session();
}

void Driver::RunTimer() {
  absl::MutexLock lock(&mutex_);
  while (!closing_) {
    const Time deadline = core_.NextDeadline();
    const Time now = Now();
    if (deadline <= now) {
      StepLocked(Timer{});
    } else if (deadline == kNever) {
      timer_changed_.Wait(&mutex_);
    } else {
      timer_changed_.WaitWithTimeout(&mutex_, absl::Microseconds(deadline - now));
    }
  }
}

void Prepare(const Send& send, grpc::ClientContext& context, const Token& token) {
  if (send.deadline != kNever) {
    context.set_deadline(std::chrono::system_clock::now() +
                         std::chrono::microseconds(send.deadline - Now()));
  }
  for (const auto& [name, value] : send.metadata) context.AddMetadata(name, value);
  if (!token.text.empty()) context.AddMetadata(std::string(kTokenKey), token.text);
}

Failed FailedBy(const Send& send, const grpc::Status& status, const Stubs& stubs) {
  // absl's codes are gRPC's.
  return {send.id, send.attempt,
          MakeStatus(static_cast<StatusCode>(status.error_code()), status.error_message()),
          /*not_sent=*/false, /*unreached=*/!stubs.connected_now()};
}

Failed NotConnected(const Send& send, const Stubs& stubs) {
  return {
      send.id, send.attempt,
      MakeStatus(StatusCode::kUnavailable, "cannot connect to " + WithoutPassword(stubs.endpoint)),
      /*not_sent=*/true, /*unreached=*/true};
}

}  // namespace coppice::client
