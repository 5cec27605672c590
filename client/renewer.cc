#include "client/renewer.h"

#include <algorithm>

#include "absl/time/time.h"
#include "client/rpc_calls.h"
#include "common/base/thread.h"

namespace coppice::client {
namespace {

// A condition variable's timeout does not follow CLOCK_BOOTTIME through a suspend or a clock step.
constexpr Micros kRenewerSleepMax = 500 * kMillisecond;

}  // namespace

Status ThreadRefused(const std::string& purpose) {
  return MakeStatus(
      StatusCode::kResourceExhausted,
      "cannot start a thread to " + purpose +
          "; raise the process's limit on threads (ulimit -u, or the cgroup's pids.max)");
}

Renewer::Renewer(Client& client, LeaseId lease, const KeepAlive::Start& start)
    : client_(client),
      lease_(lease),
      keep_alive_(start, Rng(static_cast<std::uint64_t>(lease))),
      thread_(TryStartThread([this] { Run(); })) {}

Renewer::~Renewer() {
  Stop();
  if (started()) thread_.join();
}

void Renewer::Stop() {
  {
    const absl::MutexLock lock(&mutex_);
    end_ = StatusLocked(Now());
    if (end_.ok()) end_ = MakeStatus(StatusCode::kAborted, "session closed");
    changed_.SignalAll();
  }
  ended_.request_stop();
}

Status Renewer::status() {
  const absl::MutexLock lock(&mutex_);
  return StatusLocked(Now());
}

Micros Renewer::time_left() {
  const absl::MutexLock lock(&mutex_);
  const Time now = Now();
  return StatusLocked(now).ok() ? keep_alive_.valid_until() - now : 0;
}

Status Renewer::Wait(Time deadline, const std::stop_token& stop) {
  const std::stop_callback wake(stop, [this] {
    const absl::MutexLock lock(&mutex_);
    changed_.SignalAll();
  });
  const absl::MutexLock lock(&mutex_);
  while (StatusLocked(Now()).ok() && Now() < deadline && !stop.stop_requested()) {
    SleepLocked(std::min(deadline, keep_alive_.valid_until()));
  }
  return StatusLocked(Now());
}

void Renewer::Run() {
  while (AwaitDeadline()) {
    const KeepAlive::Action action = Step(KeepAlive::Tick{});
    if (const auto* renew = std::get_if<KeepAlive::Renew>(&action)) Step(Renew(*renew));
  }
}

bool Renewer::AwaitDeadline() {
  const absl::MutexLock lock(&mutex_);
  while (end_.ok() && Now() < keep_alive_.NextDeadline()) SleepLocked(keep_alive_.NextDeadline());
  return end_.ok();
}

KeepAlive::Action Renewer::Step(const KeepAlive::Event& event) {
  absl::ReleasableMutexLock lock(&mutex_);
  // The clock is read under the lock, so a session that a caller saw as lost cannot recover.
  KeepAlive::Action action = keep_alive_.Step(Now(), event);
  if (const auto* lost = std::get_if<KeepAlive::Lost>(&action)) {
    if (end_.ok()) end_ = lost->reason;
    changed_.SignalAll();
    lock.Release();
    ended_.request_stop();
  }
  return action;
}

KeepAlive::Event Renewer::Renew(const KeepAlive::Renew& renew) {
  CallOptions options = CallUntil(renew.deadline, ended());
  options.endpoint = renew.endpoint;
  options.retry = false;
  Attempts attempts;
  const StatusOr<Lease> lease = RenewLease(client_, lease_, options, attempts);
  if (lease.ok()) return KeepAlive::Renewed{lease->ttl_s};
  if (lease.status().code() == StatusCode::kNotFound) return KeepAlive::LeaseGone{};
  return KeepAlive::RenewalFailed{lease.status()};
}

Status Renewer::StatusLocked(Time now) const {
  return end_.ok() ? keep_alive_.Check(now) : end_;
}

void Renewer::SleepLocked(Time until) {
  changed_.WaitWithTimeout(&mutex_, absl::Microseconds(std::min(until - Now(), kRenewerSleepMax)));
}

}  // namespace coppice::client
