#include "common/api/request_stream.h"

#include <cstdint>
#include <memory>
#include <utility>

#include "common/api/errors.h"
#include "common/api/leader_monitor.h"
#include "common/base/coding.h"
#include "common/base/free_memory.h"
#include "common/base/mutant.h"

namespace coppice::api {
namespace {

constexpr std::size_t kStreamInFlightBytesMax = 256U << 10;
constexpr std::size_t kUncounted = 160;  // bytes of a request that are not counted
constexpr std::size_t kCopiesOfOne = 3;  // of others
constexpr Micros kStreamRetryPause = 50 * kMillisecond;

}  // namespace

class RequestStream::Answer final : public Replier {
 public:
  // Copies what the views of `request` point to, and points them to the copies.
  Answer(RequestStream& stream, Request& request)
      : stream_(stream),
        observer_(stream.context_.observer),
        loop_(stream.context_.loop),
        arrived_(loop_.wake_time()),
        deadline_(request.deadline),
        method_(request.method) {
    const std::size_t size = request.viewed_bytes();
    if (size > kUncounted) held_ = stream_.call_->Hold(kCopiesOfOne * size);
    request.CopyTo(kept_);
    message_ = request.bytes;
    ++stream_.repliers_;
  }
  ~Answer() override {
    if (!answered_) stream_.Finish(ToStatus(EtcdError::kStopped));
    if (--stream_.repliers_ == 0 && stream_.call_ == nullptr) delete &stream_;
  }
  Answer(const Answer&) = delete;
  Answer& operator=(const Answer&) = delete;

  bool IsAwaited() const override { return stream_.IsOpen(); }
  void Ok(std::span<const std::string_view> pieces, const Served& served) override {
    answered_ = true;
    Count(StatusCode::kOk, &served);
    if (!IsAwaited()) return;
    stream_.call_->Write(pieces);
    stream_.OnAnswered(message_.size());
  }
  void Fail(const Status& status) override {
    answered_ = true;
    const bool transient =
        status.code() == StatusCode::kUnavailable && !COPPICE_MUTANT(kNoKeepAliveRetry);
    if (transient && stream_.ScheduleRetry(message_, deadline_)) return;
    if (status.code() == StatusCode::kPermissionDenied) {
      stream_.refusal_.Update(StreamStatusOf(status));
      stream_.OnAnswered(message_.size());
    } else {
      stream_.Finish(StreamStatusOf(status));
    }
    Count(status.code(), nullptr);
  }
  void FailNotProposed(const Status& status) override { Fail(status); }
  void Parts(std::uint64_t /*total*/, std::unique_ptr<PartSource> /*source*/) override {
    Fail(MakeStatus(StatusCode::kInternal, "a stream's message was answered in parts"));
  }

 private:
  void Count(StatusCode code, const Served* served) {
    if (observer_ == nullptr) return;
    observer_->OnAnswered(method_, code, loop_.now() - arrived_, served);
  }

  RequestStream& stream_;
  EdgeObserver* const observer_;
  io::Loop& loop_;
  const Time arrived_;
  const Time deadline_;
  const Method method_;
  bool answered_ = false;
  std::string kept_;
  std::string_view message_;  // in kept_
  Charge held_;               // for what is kept here, and the node's copies
};

RequestStream::RequestStream(const Context& context, rpc::Call& call)
    : context_(context), call_(&call), identity_(context.node.authenticator(), call) {
  turns_.emplace(context.loop, static_cast<io::TurnTask&>(*this));
}

bool RequestStream::HasCapacity() const {
  return in_flight_ < kInFlightMax && in_flight_bytes_ < kStreamInFlightBytesMax &&
         call_->unsent_bytes() < rpc::Call::kHighWater;
}

void RequestStream::OnMessage(std::string_view message) {
  if (!IsOpen() || !refusal_.ok()) return;
  if (backlog_.empty() && HasCapacity()) return Begin(message);
  if (backlog_.size() >= kBacklogBytesMax) {
    return Finish(ToStatus(EtcdError::kRequestTooManyRequests));
  }
  call_->SetReading(false);
  PutLe(backlog_, static_cast<std::uint32_t>(message.size()));
  backlog_.append(message);
  backlog_charge_ = call_->Hold(backlog_.size());
}

void RequestStream::Begin(std::string_view message) {
  ++in_flight_;
  in_flight_bytes_ += message.size();
  Serve(message, context_.loop.now() + context_.timeout);
}

void RequestStream::Serve(std::string_view message, Time deadline) {
  Request request;
  if (const Status status = context_.make_request(*call_, message, request); !status.ok()) {
    return Finish(status);
  }
  request.consistency.require_leader = false;  // LeaderMonitor enforces it
  request.deadline = deadline;
  request.principal = identity_.principal();
  auto answer = std::make_unique<Answer>(*this, request);
  context_.node.Serve(request, std::move(answer));
}

bool RequestStream::ScheduleRetry(std::string_view message, Time deadline) {
  if (!IsOpen() || context_.loop.now() >= deadline) return false;
  retries_.push_back({std::string(message), deadline, context_.loop.now() + kStreamRetryPause});
  turns_->At(retries_.front().at);
  return true;
}

// The node is not called from within its own answer: the backlog waits for the end of the turn.
void RequestStream::OnAnswered(std::size_t request_bytes) {
  --in_flight_;
  in_flight_bytes_ -= request_bytes;
  OnDrained();
  FinishIfIdle();
}

void RequestStream::OnDrained() {
  if (IsOpen() && !backlog_.empty()) turns_->Now();
}

void RequestStream::OnTurn(Time now) {
  while (IsOpen() && !retries_.empty() && retries_.front().at <= now) {
    const Retry retry = std::move(retries_.front());
    retries_.pop_front();
    Serve(retry.message, retry.deadline);
  }
  if (!IsOpen()) return;
  if (!retries_.empty()) turns_->At(retries_.front().at);
  if (!backlog_.empty()) ServeBacklog();
}

void RequestStream::ServeBacklog() {
  std::string_view rest = backlog_;
  while (!rest.empty() && IsOpen() && HasCapacity()) {
    const auto size = GetLe<std::uint32_t>(rest.data());
    Begin(rest.substr(sizeof(size), size));
    rest.remove_prefix(sizeof(size) + size);
  }
  backlog_.erase(0, backlog_.size() - rest.size());
  backlog_charge_ = call_->Hold(backlog_.size());
  if (!backlog_.empty()) return;
  FreeMemory(backlog_);
  call_->SetReading(true);
  FinishIfIdle();
}

void RequestStream::Finish(const Status& status) {
  if (call_ == nullptr || std::exchange(finished_, true)) return;
  call_->Finish(status);
}

void RequestStream::FinishIfIdle() {
  if ((half_closed_ || !refusal_.ok()) && in_flight_ == 0 && backlog_.empty()) Finish(refusal_);
}

void RequestStream::OnHalfClose() {
  half_closed_ = true;
  FinishIfIdle();
}

void RequestStream::OnDone() {
  call_ = nullptr;
  turns_.reset();
  FreeMemory(backlog_);
  backlog_charge_ = Charge();
  if (repliers_ == 0) delete this;
}

}  // namespace coppice::api
