#include "client/cache_driver.h"

#include <unistd.h>

#include <algorithm>
#include <utility>

#include "absl/time/time.h"
#include "client/driver.h"
#include "client/renewer.h"
#include "client/rpc_calls.h"
#include "common/base/thread.h"

namespace coppice::client {
namespace {

constexpr Micros kCatchUpShare = 10;  // a read waits for at most this fraction of its timeout

Rng FreshRng() {
  return Rng(static_cast<std::uint64_t>(Now()), static_cast<std::uint64_t>(getpid()));
}

void WaitUntil(absl::CondVar& changed, absl::Mutex& mutex, Time deadline)
    ABSL_SHARED_LOCKS_REQUIRED(mutex) {
  if (deadline == kNever) return changed.Wait(&mutex);
  changed.WaitWithTimeout(&mutex, absl::Microseconds(deadline - Now()));
}

}  // namespace

CacheDriver::CacheDriver(const CacheOptions& options, const CacheCoreOptions& core,
                         Caches::Caller caller)
    : options_(options),
      range_(options.prefix),
      caller_(std::move(caller)),
      core_(core, FreshRng()),
      backlog_(options.bytes_max) {}

void CacheDriver::Start() {
  if (options_.on_change) threads_.push_back(TryStartThread([this] { RunCallback(); }));
  threads_.push_back(TryStartThread([this] { RunStreams(); }));
  const auto started = [](const std::thread& thread) { return thread.joinable(); };
  // Nothing happens before the timer runs, so a cache that lacks a thread stays empty.
  if (std::all_of(threads_.begin(), threads_.end(), started)) {
    threads_.push_back(TryStartThread([this] { RunRangesAndTimer(); }));
    if (started(threads_.back())) return;
  }
  Close(ThreadRefused("keep a cache"));
}

void CacheDriver::Close(const Status& why) {
  absl::ReleasableMutexLock lock(&mutex_);
  closed_ = why;
  for (auto* waiting :
       {&stream_wanted_, &range_or_timer_changed_, &backlog_grew_, &wait_may_end_}) {
    waiting->SignalAll();
  }
  std::stop_source abandon = abandon_;
  lock.Release();
  abandon.request_stop();
}

void CacheDriver::Join() {
  for (std::thread& thread : threads_) {
    if (thread.joinable()) thread.join();
  }
}

std::optional<CacheHit> CacheDriver::Read(const etcdserverpb::RangeRequest& request, Micros bound,
                                          const CallOptions& options) {
  const absl::ReaderMutexLock lock(&mutex_);
  const CacheRead read{request, bound, options.metadata, core_.floor()};
  Time now = Now();
  const Time deadline = now + options.timeout.value_or(kNever) / kCatchUpShare;
  // A closed cache's floor no longer rises.
  for (; closed_.ok(); now = Now()) {
    if (std::optional<CacheHit> hit = core_.Read(now, read)) return hit;
    const Time until = std::min(deadline, core_.CatchUpDeadline(now, read));
    if (now >= until) break;
    WaitUntil(wait_may_end_, mutex_, until);
  }
  return std::nullopt;
}

void CacheDriver::Raise(std::span<const Floor> floors) {
  const RaiseFloor raise = FloorWithin(keys(), floors);
  if (raise.revision == 0) return;
  if (!raise.written) {
    const absl::ReaderMutexLock lock(&mutex_);
    if (raise.revision <= core_.floor()) return;
  }
  Step(raise);
}

Status CacheDriver::Wait(Time deadline, const std::stop_token& stop) {
  const std::stop_callback wake(stop, [this] {
    const absl::MutexLock lock(&mutex_);
    wait_may_end_.SignalAll();
  });
  const absl::MutexLock lock(&mutex_);
  while (closed_.ok() && !core_.loaded()) {
    const Status error = core_.Stats(Now()).error;
    if (core_.refused()) return error;
    if (stop.stop_requested()) return MakeStatus(StatusCode::kCancelled, "context canceled");
    if (Now() >= deadline) {
      const std::string last =
          error.ok() ? "" : "; the last attempt: " + std::string(MessageOf(error));
      return MakeStatus(StatusCode::kDeadlineExceeded, "the cache was not loaded in time" + last);
    }
    WaitUntil(wait_may_end_, mutex_, deadline);
  }
  return closed_;
}

CacheStats CacheDriver::Stats() {
  const absl::ReaderMutexLock lock(&mutex_);
  CacheStats stats = core_.Stats(Now());
  stats.hits = hits_.load(std::memory_order_relaxed);
  stats.misses = misses_.load(std::memory_order_relaxed);
  if (!closed_.ok()) stats.error = closed_;
  return stats;
}

void CacheDriver::Step(CacheInput input) {
  absl::ReleasableMutexLock lock(&mutex_);
  if (!closed_.ok()) return;
  const Time deadline = core_.NextDeadline();
  CacheEffects effects;
  core_.Step(Now(), std::move(input), effects);
  bool requests_progress = false;
  std::stop_source abandoned(std::nostopstate);
  for (CacheEffect& effect : effects) {
    if (auto* open = std::get_if<OpenStream>(&effect)) {
      open->options.stop = abandon_.get_token();
      next_stream_ = std::move(*open);
      stream_wanted_.Signal();
    } else if (auto* send = std::get_if<SendRange>(&effect)) {
      send->options.stop = abandon_.get_token();
      next_range_ = std::move(*send);
    } else if (std::holds_alternative<AbandonCalls>(effect)) {
      abandoned = std::exchange(abandon_, {});
    } else if (std::holds_alternative<RequestProgress>(effect)) {
      requests_progress = true;
    } else if (options_.on_change) {
      backlog_.Push(std::get<CacheChange>(std::move(effect)));
      backlog_grew_.Signal();
    }
  }
  if (next_range_ || core_.NextDeadline() < deadline) range_or_timer_changed_.Signal();
  wait_may_end_.SignalAll();
  lock.Release();
  abandoned.request_stop();
  if (requests_progress) stream_.RequestProgress();
}

void CacheDriver::RunStreams() {
  while (true) {
    absl::ReleasableMutexLock lock(&mutex_);
    while (closed_.ok() && !next_stream_) stream_wanted_.Wait(&mutex_);
    if (!closed_.ok()) return;
    const OpenStream open = *std::exchange(next_stream_, std::nullopt);
    lock.Release();
    RunStream(open);
  }
}

void CacheDriver::RunStream(const OpenStream& open) {
  CallOptions options = open.options;
  options.timeout = CallUntil(kNever, {}).timeout;
  StreamEnded ended{.id = open.id};
  bool answered = false;
  const CacheStream::Receiver receive = [&](StreamReceived received) {
    answered = true;
    Step(std::move(received));
  };
  ended.status = caller_(options, [&](const Stubs& stubs, grpc::ClientContext& context) {
    // The client repeats a call after a new login, but only the core may resume a watch.
    if (answered) return grpc::Status(grpc::StatusCode::UNAVAILABLE, "the watch's token expired");
    return stream_.Run(stubs, context, open, receive, ended.history);
  });
  Step(std::move(ended));
}

// A range delays the timer by at most its timeout.
void CacheDriver::RunRangesAndTimer() {
  while (true) {
    absl::ReleasableMutexLock lock(&mutex_);
    while (closed_.ok() && !next_range_ && Now() < core_.NextDeadline()) {
      WaitUntil(range_or_timer_changed_, mutex_, core_.NextDeadline());
    }
    if (!closed_.ok()) return;
    const std::optional<SendRange> send = std::exchange(next_range_, std::nullopt);
    lock.Release();
    if (!send) {
      Step(Timer{});
      continue;
    }
    RangeEnded ended{.id = send->id};
    ended.status = caller_(send->options, [&](const Stubs& stubs, grpc::ClientContext& context) {
      return stubs.kv->Range(&context, send->request, &ended.response);
    });
    Step(std::move(ended));
  }
}

void CacheDriver::RunCallback() {
  while (true) {
    absl::ReleasableMutexLock lock(&mutex_);
    while (closed_.ok() && backlog_.empty()) backlog_grew_.Wait(&mutex_);
    if (!closed_.ok()) return;
    const CacheChange change = backlog_.Pop();
    lock.Release();
    options_.on_change(change);
  }
}

}  // namespace coppice::client
