#include "common/trace/exporter.h"

#include <algorithm>
#include <cstdlib>
#include <utility>

#include "common/base/log.h"

namespace coppice::trace {
namespace {

constexpr std::size_t kBatchSpansMax = 512;
constexpr Micros kExportInterval = 200 * kMillisecond;
constexpr Micros kExportTimeout = 10 * kSecond;
constexpr Micros kBackoffMax = 5 * kSecond;
constexpr Micros kFlushMax = 250 * kMillisecond;
constexpr Micros kClockStepMin = 100;

}  // namespace

Exporter::Exporter(std::shared_ptr<Tracer> tracer, io::HostPort collector, Resource resource)
    : tracer_(std::move(tracer)),
      collector_(std::move(collector)),
      resource_(std::move(resource)),
      backoff_(kExportInterval, kBackoffMax) {
  After(kExportInterval, [this] { Export(); });
  thread_ = Thread([this] { loop_.Run(); });
}

Exporter::~Exporter() {
  loop_.Post([this] { Stop(); });
  thread_.Join();
}

void Exporter::Stop() {
  stopping_ = true;
  if (backoff_.count() != 0) return loop_.Stop();
  loop_.RunAt(loop_.Refresh() + kFlushMax, [this] { loop_.Stop(); });
  if (state_ == State::kIdle) Export();
}

void Exporter::After(Micros delay, io::Loop::Task task) {
  loop_.Cancel(timer_);
  timer_ = loop_.RunAt(loop_.Refresh() + delay, std::move(task));
}

void Exporter::Export() {
  if (batch_.empty()) {
    batch_ = tracer_->Take(kBatchSpansMax);
    failing_since_ = kNever;
  }
  if (batch_.empty()) {
    return stopping_ ? loop_.Stop() : After(kExportInterval, [this] { Export(); });
  }
  state_ = State::kSending;
  retry_delay_.reset();
  // A call's own deadline would never end it if the collector has stopped reading its socket.
  After(kExportTimeout,
        [this] { Finish(MakeStatus(StatusCode::kDeadlineExceeded, "no answer within 10 s")); });
  if (connection_ != nullptr && connection_->connected()) return Send();
  connection_ = std::make_unique<rpc::ClientConnection>(loop_);
  headers_ = connection_->Prepare(kExportPath, {});
  connection_->Connect(collector_.host, collector_.port, [this](const Status& status) {
    if (state_ == State::kSending) status.ok() ? Send() : OnFinish(0, status);
  });
}

void Exporter::Send() {
  rejected_ = 0;
  const std::string request = EncodeExportRequest(resource_, batch_, UnixOffset());
  if (connection_->Unary(headers_, request, 0, *this) >= 0) return;
  OnFinish(0, MakeStatus(StatusCode::kUnavailable, "the collector is closing the connection"));
}

void Exporter::OnMessage(std::uint64_t /*tag*/, std::string_view message) {
  rejected_ = std::min<std::uint64_t>(RejectedSpans(message), batch_.size());
}

void Exporter::OnTrailer(std::uint64_t /*tag*/, std::string_view name, std::string_view value) {
  if (name == "grpc-status-details-bin") retry_delay_ = RetryDelayOf(value);
}

// Finish may destroy the connection, so it must not run inside one of its callbacks.
void Exporter::OnFinish(std::uint64_t /*tag*/, const Status& status) {
  state_ = State::kFinishing;
  After(0, [this, status] { Finish(status); });
}

void Exporter::Finish(const Status& status) {
  state_ = State::kIdle;
  if (status.ok()) {
    if (backoff_.count() != 0) COPPICE_LOG(kInfo, "trace export has resumed");
    backoff_.Reset();
    tracer_->CountExported(batch_.size() - rejected_);
    tracer_->CountDropped(rejected_);
    const bool more = stopping_ || batch_.size() == kBatchSpansMax;
    batch_.clear();
    return After(more ? 0 : kExportInterval, [this] { Export(); });
  }
  if (backoff_.count() == 0) {
    COPPICE_LOG(kWarn, "cannot export traces to {}: {}; check --distributed-tracing-address",
                collector_.ToString(), MessageOf(status).substr(0, 256));
  }
  connection_.reset();
  const Time now = loop_.now();
  failing_since_ = std::min(failing_since_, now);
  if (!ShouldRetryExport(status.code(), retry_delay_.has_value(), now - failing_since_)) {
    tracer_->CountDropped(std::exchange(batch_, {}).size());
  }
  const Micros delay = std::max(backoff_.Next(), retry_delay_.value_or(0));
  stopping_ ? loop_.Stop() : After(delay, [this] { Export(); });
}

// The offset changes only when the wall clock is set. Ignoring the noise of its measurement keeps a
// child inside its parent when the two are exported in different batches.
Micros Exporter::UnixOffset() {
  const Clock& clock = tracer_->clock();
  Micros offset = 0;
  Micros error = kNever;
  for (int i = 0; i < 3; ++i) {
    const Time before = clock.Now();
    const std::int64_t unix_micros = clock.UnixMicros();
    const Micros took = clock.Now() - before;
    if (took < error) offset = unix_micros - before;
    error = std::min(error, took);
  }
  if (std::abs(offset - unix_offset_) > kClockStepMin + error) unix_offset_ = offset;
  return unix_offset_;
}

}  // namespace coppice::trace
