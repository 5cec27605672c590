#include "common/rpc/call.h"

#include "common/base/flatten.h"
#include "common/base/free_memory.h"
#include "common/rpc/call_observer.h"
#include "common/rpc/http/plain_streams.h"
#include "common/rpc/request_head.h"
#include "common/rpc/session.h"

namespace coppice::rpc {
namespace {

constexpr std::size_t kTextKept = 512;
constexpr std::size_t kPathShown = 200;
// Go clients report a stream that ends in the middle of a message as Internal. After its deadline,
// such a stream stays silent for this long, so that the client's own timer ends the call.
constexpr Micros kExpiredSilence = kSecond;

}  // namespace

int ServerCall::listener() const {
  return session_ == nullptr ? 0 : session_->listener();
}

ServerCore& ServerCall::core() const {
  return session_->core();
}

io::Origin ServerCall::origin() const {
  return session_ == nullptr ? io::Origin() : session_->origin();
}

OwnRevision* ServerCall::own_revision() {
  return session_ == nullptr ? nullptr : &session_->own_revision();
}

std::string_view ServerCall::common_name() const {
  return session_ == nullptr ? std::string_view() : session_->common_name();
}

void ServerCall::Open(ServerSession& session, std::int32_t stream_id) {
  ++id_.generation;
  stream_id_ = stream_id;
  replied_ = finished_ = half_closed_ = deferred_ = incremental_ = heard_ = above_low_ = false;
  admitted_ = working_ = silent_ = malformed_ = false;
  code_ = StatusCode::kOk;
  session_ = &session;
  method_ = nullptr;
  parts_left_ = 0;
  promised_ = 0;
  plain_bytes_ = 0;
  reading_ = true;
  withheld_ = backlog_ = 0;
  due = kNever;
  context = nullptr;
  opened_at_ = looked_at_ = session.core().loop.wake_time();
  progress_ = kNoProgress;
  session.core().open_calls.PushBack(*this);
}

void ServerCall::Start(const RequestHead& head) {
  head.Resolve(text_, metadata_);
  plain_ = IsPlain(session_->core(), head);
  bodiless_ = head.head();
  body_left_ = head.content_length();
  method_ = plain_ ? &PlainMethod() : head.method();
  observed_ = method_ != nullptr && method_->observer != nullptr && head.post() && head.grpc();
  if (observed_) method_->observer->OnStarted();
  CountRequest();
  if (Rejected(head)) {
    metadata_ = Metadata();
    FreeMemory(text_);
    return Count();
  }
  if (head.gzip()) reader_.TakeGzip();
  ServerCore& core = session_->core();
  if (head.timeout().has_value()) {
    if (*head.timeout() == 0) return Fail(StatusCode::kDeadlineExceeded, "deadline exceeded");
    // By the clock after the bytes came. The loop woke before: counted from there the time would be
    // over here while the client still waits.
    core.deadlines.Add(*this, core.loop.Refresh() + *head.timeout());
  }
  if (method_->client_streams || method_->server_streams) {
    heard_ = true;
    if (plain_) return StartPlain(*this, head, session_->encrypted());
    method_->handler->OnStart(*this);
  }
}

[[gnu::always_inline]] inline bool ServerCall::Rejected(const RequestHead& head) {
  if (head.too_large()) {
    Fail(StatusCode::kResourceExhausted, "request headers are larger than the limit");
  } else if (session_->Overfull()) {
    Fail(StatusCode::kResourceExhausted, kTooMuch);
  } else if (!head.post() && !plain_) {
    AnswerHttp("405");
  } else if (!head.grpc() && !plain_) {
    AnswerHttp("415");
  } else if (!plain_ && session_->listener() == kHttpOnlyListener) {
    Fail(StatusCode::kUnimplemented,
         "this address serves no gRPC; use one of --listen-client-urls");
  } else if (method_ == nullptr || method_->handler == nullptr) {
    const std::string_view path =
        method_ == nullptr ? head.path().substr(0, kPathShown) : method_->path;
    Fail(StatusCode::kUnimplemented, "unknown method " + std::string(path));
  } else if (head.unknown_encoding()) {
    const std::pair<std::string_view, std::string_view> accept[] = {
        {"grpc-accept-encoding", "identity,gzip"}};
    Finish(MakeStatus(StatusCode::kUnimplemented, "grpc-encoding is identity or gzip here"),
           accept);
  } else if (head.bad_timeout()) {
    Fail(StatusCode::kInternal, "malformed grpc-timeout");
  } else {
    return false;
  }
  return true;
}

void ServerCall::Fail(StatusCode code, std::string_view message) {
  Finish(MakeStatus(code, message), {});
}

void ServerCall::ResetMalformed() {
  if (std::exchange(malformed_, true)) return;
  nghttp2_submit_rst_stream(session_->raw(), NGHTTP2_FLAG_NONE, stream_id_, NGHTTP2_PROTOCOL_ERROR);
}

COPPICE_FLATTEN void ServerCall::Receive(std::string_view data) {
  if (body_left_) *body_left_ -= static_cast<std::int64_t>(data.size());
  if (body_left_.value_or(0) < 0) ResetMalformed();
  if (finished_ || malformed_) return;
  if (upload_ != nullptr) upload_->OnReceived(data.size());
  TakeMessages(data);
  CountRequest();
  if (finished_) return;
  if (!working_ && session_->Overfull()) {
    Fail(StatusCode::kResourceExhausted, kTooMuch);
    return NotifyDone();  // its bytes go now, whenever the client takes the answer
  }
  if (plain_ && reading_ && !admitted_ && plain_bytes_ > Upload::kExemptBytes) {
    reading_ = false;
    AwaitRoom(Want::kWindow, core().options.message_bytes_max);  // its size is not known
  }
  if (!reading_) {
    withheld_ += data.size();
  } else if (method_->client_streams) {
    // What is handled, or part of a message whose length is bounded, opens the window again.
    nghttp2_session_consume_stream(session_->raw(), stream_id_, data.size());
    session_->WakeFlush();
  } else {
    EnsureWindow();
  }
}

void ServerCall::EnsureWindow() {
  if (finished_ || half_closed_ || method_ == nullptr) return;
  if (method_->client_streams) {
    // Announces consumed bytes that were too few for a WINDOW_UPDATE while the window was larger.
    nghttp2_session_consume_stream(session_->raw(), stream_id_, 0);
  } else if (!admitted_ && want_ == Want::kNothing &&
             reader_.message_size() + kPrefixSize > session_->windows().stream()) {
    AwaitRoom(Want::kWindow, reader_.message_size());
  }
}

void ServerCall::SetReading(bool reading) {
  if (!writable() || std::exchange(reading_, reading) == reading || !reading) return;
  nghttp2_session_consume_stream(session_->raw(), stream_id_, withheld_);
  withheld_ = backlog_ = 0;
  Count();
  session_->WakeFlush();
}

void ServerCall::TakeMessages(std::string_view data) {
  if (plain_) return method_->handler->OnMessage(*this, data);
  BufferPool& pool = session_->core().buffers;
  const std::size_t size_max = session_->core().options.message_bytes_max;
  while (!data.empty() && !finished_) {
    if (reader_.complete()) {
      return Fail(StatusCode::kUnimplemented, "more than one message in a unary request");
    }
    std::string_view message;
    switch (reader_.Next(data, size_max, !method_->client_streams, pool, message)) {
      case MessageReader::Result::kNeedMore:
        return;
      case MessageReader::Result::kTooLarge:
        return Fail(StatusCode::kResourceExhausted, "grpc: received message larger than max (" +
                                                        std::to_string(reader_.message_size()) +
                                                        " vs. " + std::to_string(size_max) + ")");
      case MessageReader::Result::kCompressed:
        return Fail(StatusCode::kInternal, "compressed message without grpc-encoding");
      case MessageReader::Result::kBroken:
        return Fail(StatusCode::kInternal, "grpc: the message is no gzip");
      case MessageReader::Result::kMessage:
        break;
    }
    if (observed_) method_->observer->OnReceived(message.size());
    if (method_->client_streams) {
      method_->handler->OnMessage(*this, message);
      if (!reading_) backlog_ += kPrefixSize + message.size();
      reader_.Release(pool);
      progress_ = kNoProgress;
    }
  }
}

COPPICE_FLATTEN void ServerCall::HalfClose() {
  if (body_left_.value_or(0) != 0) ResetMalformed();
  if (half_closed_ || malformed_) return;
  half_closed_ = true;
  if (finished_) return;
  if (upload_ != nullptr) upload_->OnArrived();
  if (plain_) return AwaitRoom(Want::kTurn, 0);
  if (reader_.partial()) {
    return Fail(StatusCode::kInternal, "the request ends before the length of its message");
  }
  if (!method_->client_streams) {
    if (!reader_.complete()) {
      return Fail(StatusCode::kUnimplemented, "no message in the request of a unary call");
    }
    if (want_ == Want::kWindow) StopWaiting();
    if (admitted_) {
      if (method_->long_lived()) EndUpload();
      Count();
    } else if (!session_->HasRoom(*this, 0)) {
      return AwaitRoom(Want::kTurn, 0);
    }
  }
  Dispatch();
}

void ServerCall::Dispatch() {
  if (!method_->client_streams) {
    working_ = true;
    if (method_->server_streams) CountRequest();  // a unary one is recounted with its answer
    heard_ = true;
    method_->handler->OnMessage(*this, reader_.body());
  }
  const bool streams = method_->client_streams || method_->server_streams;
  if (streams && !finished_) method_->handler->OnHalfClose(*this);
}

void ServerCall::Expire() {
  if (session_ == nullptr) return;
  const bool falls_silent = !plain_ && !silent_ && (parts_left_ > 0 || out_.size() > 0);
  if (falls_silent) silent_ = true;
  if (!finished_) {
    ReportUnanswered(StatusCode::kDeadlineExceeded);
    Fail(StatusCode::kDeadlineExceeded, "deadline exceeded");
  } else if (!falls_silent) {
    // The client does not take its answer.
    nghttp2_submit_rst_stream(session_->raw(), NGHTTP2_FLAG_NONE, stream_id_, NGHTTP2_CANCEL);
    session_->WakeFlush();
  }
  if (falls_silent) {
    DropUnsent();
    core().deadlines.Add(*this, core().loop.now() + kExpiredSilence);
  }
  NotifyDone();
}

void ServerCall::NotifyDone() {
  if (std::exchange(heard_, false)) method_->handler->OnDone(*this);
  EndUpload();
  backlog_ = 0;
  reader_.Release(session_->core().buffers);
  Count();
}

void ServerCall::ReportEnd(StatusCode code) {
  if (!std::exchange(observed_, false)) return;
  method_->observer->OnEnded(code, session_->core().loop.now() - opened_at_);
}

void ServerCall::ReportUnanswered(StatusCode code) {
  if (!std::exchange(observed_, false)) return;
  method_->observer->OnUnanswered(code, session_->core().loop.now() - opened_at_,
                                  due == kNever ? kNever : due - opened_at_);
}

COPPICE_FLATTEN void ServerCall::Close() {
  ServerCore& core = session_->core();
  Deadlines::Remove(*this);
  finished_ = true;
  ReportUnanswered(StatusCode::kCancelled);
  if (std::exchange(heard_, false)) method_->handler->OnDone(*this);
  EndUpload();
  Uncount();
  core.open_calls.Remove(*this);
  reader_.Release(core.buffers);
  reader_ = MessageReader();
  out_.Clear(core.buffers);
  // A client may have filled them: the next one on this slot need not pay for it.
  if (text_.capacity() > kTextKept) FreeMemory(text_);
  if (trailers_.capacity() > kTextKept) FreeMemory(trailers_);
  text_.clear();
  trailers_.clear();
  metadata_ = Metadata();
  session_ = nullptr;
  core.FreeCall(*this);  // which may delete it
}

}  // namespace coppice::rpc
