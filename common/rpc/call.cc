#include "common/rpc/call.h"

#include "common/base/flatten.h"
#include "common/base/free_memory.h"
#include "common/base/log.h"
#include "common/rpc/call_observer.h"
#include "common/rpc/http/plain_streams.h"
#include "common/rpc/http/route.h"
#include "common/rpc/request_head.h"
#include "common/rpc/session.h"

namespace coppice::rpc {
namespace {

constexpr std::size_t kTextKept = 512;
constexpr std::size_t kPathShown = 200;
// Go clients report a stream that ends in the middle of a message as Internal. After its deadline,
// such a stream stays silent for this long, so that the client's own timer ends the call.
constexpr Micros kExpiredSilence = kSecond;
// Beyond a request's size, so that padding fits and a longer request is noticed.
constexpr std::size_t kWindowSlack = 4U << 10;
// A unary response up to this size is assumed to fit its stream's window.
constexpr std::size_t kUntrackedBytesMax = 16U << 10;

}  // namespace

ServerCall::ServerCall()
    : writer_({{.ptr = this},
               [](nghttp2_session*, std::int32_t, std::uint8_t*, std::size_t size,
                  std::uint32_t* flags, nghttp2_data_source* source, void*) {
                 return static_cast<ServerCall*>(source->ptr)->writer_.Read(size, *flags);
               }}) {}

int ServerCall::listener() const {
  return session_ == nullptr ? 0 : session_->listener();
}

ServerCore& ServerCall::core() const {
  return session_->core();
}

io::Origin ServerCall::origin() const {
  return session_ == nullptr ? io::Origin() : session_->origin();
}

ConnectionState* ServerCall::connection_state() {
  return session_ == nullptr ? nullptr : &session_->connection_state();
}

std::string_view ServerCall::common_name() const {
  return session_ == nullptr ? std::string_view() : session_->common_name();
}

std::uint64_t ServerCall::received_bytes() const {
  return session_->received_bytes();
}

std::uint64_t ServerCall::delivered_bytes() const {
  return session_->delivered_bytes();
}

std::shared_ptr<const bool> ServerCall::ConnectionClosed() const {
  return session_->ConnectionClosed();
}

bool ServerCall::NeedsWholeMessages() const {
  return session_->peer_kind() == PeerKind::kProxiedGo;
}

Charge ServerCall::Hold(std::size_t bytes) {
  return session_ == nullptr ? Charge() : Charge(session_->admission().account(), bytes);
}

COPPICE_FLATTEN void ServerCall::CountRequest() {
  // The handler of a long call keeps its own copy of the token.
  memory_.CountRequest(text_.size() + metadata_.token.size() + reader_.buffered() + plain_bytes_ +
                       input_.backlog());
}

void ServerCall::Open(ServerSession& session, std::int32_t stream_id) {
  ++id_.generation;
  kind_ = Kind::kUnknown;
  session_ = &session;
  method_ = nullptr;
  plain_bytes_ = 0;
  input_ = RequestFlow(session.wire().session, stream_id);
  writer_.Open(session.wire(), stream_id);
  memory_.Open(session.admission());
  due = kNever;
  context = nullptr;
  opened_at_ = looked_at_ = session.core().loop.wake_time();
  progress_ = kNoProgress;
  session.core().open_calls.PushBack(*this);
}

void ServerCall::Start(const RequestHead& head) {
  head.Resolve(text_, metadata_);
  input_.SetLength(head.content_length());
  method_ = head.method();
  if (method_ != nullptr) {
    kind_ = method_->client_streams   ? Kind::kClientStream
            : method_->server_streams ? Kind::kServerStream
                                      : Kind::kUnary;
    if (method_->keeps_alive) session_->CountKeepAlives(1);
    if (head.post() && head.grpc()) observer_ = method_->observer;
  } else if (IsPlain(session_->core(), head)) {
    kind_ = Kind::kPlain;
    method_ = &PlainMethod();
  }
  if (head.head()) writer_.OmitBody();
  if (observer_ != nullptr) observer_->OnStarted();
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
  if (!unary()) {
    heard_ = true;
    TrackWindow(/*streams=*/true);
    if (plain()) return StartPlain(*this, head, session_->encrypted());
    method_->handler->OnStart(*this);
  }
}

[[gnu::always_inline]] inline bool ServerCall::Rejected(const RequestHead& head) {
  if (head.too_large()) {
    Fail(StatusCode::kResourceExhausted, "request headers are larger than the limit");
  } else if (session_->Overfull()) {
    Fail(StatusCode::kResourceExhausted, kTooMuch);
  } else if (!plain() && !(head.post() && head.grpc())) {
    writer_.FinishHttp(head.post() ? "415" : "405");
  } else if (!plain() && session_->listener() >= core().options.first_http_only_listener) {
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
  } else if (session_->abandoned() && !method_->cleans_up && !plain()) {
    Fail(StatusCode::kCancelled, "the client closed its connection before the call began");
  } else {
    return false;
  }
  return true;
}

void ServerCall::Fail(StatusCode code, std::string_view message) {
  Finish(MakeStatus(code, message), {});
}

void ServerCall::FailMessage(MessageReader::Result result) {
  Finish(reader_.ErrorOf(result, core().options.message_bytes_max), {});
}

COPPICE_FLATTEN void ServerCall::Receive(std::string_view data) {
  if (!input_.OnData(data.size()) || finished()) return;
  TakeMessages(data);
  CountRequest();
  if (finished()) return;
  if (memory_.state() != CallMemory::State::kArriving && session_->Overfull()) {
    Fail(StatusCode::kResourceExhausted, kTooMuch);
    return NotifyDone();  // its bytes go now, whenever the client takes the answer
  }
  if (!reader_.complete() || input_.received() > ReceiveWindows::kThrottled) EnsureWindow();
}

void ServerCall::TakeMessages(std::string_view data) {
  if (plain()) return method_->handler->OnMessage(*this, data);
  const bool streams = kind_ == Kind::kClientStream;
  while (!data.empty() && !finished()) {
    if (reader_.complete()) {
      return Fail(StatusCode::kUnimplemented, "more than one message in a unary request");
    }
    std::string_view message;
    const MessageReader::Result result =
        reader_.Next(data, core().options.message_bytes_max, !streams, core().buffers, message);
    if (result == MessageReader::Result::kNeedMore) return;
    if (result != MessageReader::Result::kMessage) return FailMessage(result);
    if (observer_ != nullptr && !reader_.deferred()) observer_->OnReceived(message.size());
    if (!streams) continue;
    method_->handler->OnMessage(*this, message);
    input_.OnDelivered(kPrefixSize + message.size());
    reader_.Release(core().buffers);
    memory_.EndUpload();
    progress_ = kNoProgress;
  }
}

void ServerCall::EnsureWindow() {
  if (finished() || half_closed() || method_ == nullptr || memory_.queued()) return;
  if (memory_.state() == CallMemory::State::kArriving) return ExtendWindow();
  const std::size_t window = session_->windows().stream() - kPrefixSize;
  const Upload::Size size{.bytes = reader_.message_size(), .free = window};
  if (plain()) {
    if (std::min(plain_bytes_, input_.received()) <= Upload::kExemptBytes) return input_.Consume();
    const std::size_t max = JsonBytesMax(core().options);
    memory_.AwaitWindow(
        {std::min(input_.length().value_or(max), max), input_.length().has_value(), window});
  } else if (kind_ == Kind::kClientStream) {
    const bool large = reader_.buffered() > Upload::kExemptBytes;
    if (large && memory_.active_upload() == nullptr) memory_.StartUpload(size);
    // The window slides, so the client is always up to that much ahead.
    if (large) memory_.OnReceived(reader_.buffered() + window);
    if (!input_.paused() && !memory_.blocked()) input_.Consume();
  } else if (size.bytes > window) {
    if (reader_.partial()) reader_.DeferDecompression();
    memory_.AwaitWindow(size);
  }
}

void ServerCall::ExtendWindow() {
  const std::size_t prefix = plain() ? 0 : kPrefixSize;
  memory_.OnReceived(input_.received() - prefix);
  const bool all = memory_.granted_all();
  if (all && !plain()) reader_.Reserve(core().buffers);
  const std::size_t total = prefix + memory_.granted() + (all ? kWindowSlack : 0);
  session_->windows().OnAdmitted(input_.Extend(total));
}

void ServerCall::OnWindow() {
  // The time to send the request starts now.
  looked_at_ = core().loop.now();
  core().open_calls.Remove(*this);
  core().open_calls.PushBack(*this);
  EnsureWindow();
  session_->WakeFlush();
}

void ServerCall::SetReading(bool reading) {
  if (finished() || input_.paused() != reading) return;
  input_.SetPaused(!reading);
  if (!reading) return;
  if (!memory_.blocked()) input_.Consume();
  CountRequest();
  session_->WakeFlush();
}

COPPICE_FLATTEN void ServerCall::HalfClose() {
  if (!input_.OnEnd() || finished()) return;
  if (reader_.partial()) {
    return Fail(StatusCode::kInternal, "the request ends before the length of its message");
  }
  if (kind_ == Kind::kClientStream) return method_->handler->OnHalfClose(*this);
  if (!reader_.complete() && !plain()) {
    return Fail(StatusCode::kUnimplemented, "no message in the request of a unary call");
  }
  const std::size_t size =
      reader_.compressed() ? core().options.message_bytes_max : input_.received();
  if (memory_.OnComplete(size, plain())) Dispatch();
}

void ServerCall::OnTurn() {
  CountResponse();
  if (writable()) Dispatch();
}

void ServerCall::Dispatch() {
  if (plain()) return method_->handler->OnHalfClose(*this);
  if (reader_.deferred()) {
    const auto result = reader_.Decompress(core().options.message_bytes_max, core().buffers);
    if (result != MessageReader::Result::kMessage) return FailMessage(result);
    if (observer_ != nullptr) observer_->OnReceived(reader_.buffered());
    CountRequest();
  }
  if (method_->long_lived()) memory_.EndUpload();
  if (!unary()) CountRequest();
  heard_ = true;
  method_->handler->OnMessage(*this, reader_.body());
  if (!unary() && writable()) method_->handler->OnHalfClose(*this);
}

bool ServerCall::Postpone(std::size_t bytes, bool shared) {
  if (finished() || !half_closed() || !(unary() || plain())) return false;
  if (bytes > kUntrackedBytesMax || plain()) TrackWindow(/*streams=*/false);
  const bool waits = memory_.Postpone(bytes, shared, plain());
  Count();
  return waits;
}

std::size_t ServerCall::unsent_bytes() const {
  const std::size_t size = writer_.size();
  return finished() || size >= kHighWater || memory_.MaySend() ? size : kHighWater;
}

void ServerCall::BeginMessage(std::size_t size) {
  if (observer_ != nullptr) observer_->OnSent(size);
  memory_.OnResponseBegun();
  writer_.BeginMessage(size, !unary());
}

void ServerCall::Flush() {
  if (writer_.size() > kUntrackedBytesMax && !memory_.tracks_window()) TrackWindow(!unary());
  CountResponse();
  writer_.Flush();
  session_->WakeFlush();
}

COPPICE_FLATTEN void ServerCall::Write(std::span<const std::string_view> pieces) {
  if (finished()) return;
  std::size_t total = 0;
  for (const std::string_view piece : pieces) total += piece.size();
  BeginMessage(total);
  for (const std::string_view piece : pieces) writer_.Append(piece);
  Flush();
}

void ServerCall::BeginParts(std::size_t total) {
  if (finished()) return;
  BeginMessage(total);
  writer_.ExpectParts(total);
  memory_.OnPartsBegun(total, unary());
  CountRequest();
  Flush();
}

void ServerCall::AppendPart(std::string_view part) {
  if (finished()) return;
  writer_.AppendPart(part);
  Flush();
}

void ServerCall::AdoptPart(std::string&& part) {
  if (writable()) AppendShared(SharedBytes(std::move(part), core().options.memory));
}

void ServerCall::AppendShared(const SharedBytes& part) {
  if (finished()) return;
  writer_.AppendPart(part);
  Flush();
}

COPPICE_FLATTEN void ServerCall::Finish(
    const Status& status, std::span<const std::pair<std::string_view, std::string_view>> trailers) {
  if (finished()) return;
  if (plain()) return FailPlain(*this, status);
  if (writer_.parts_left() > 0 && heard_) CompleteMessage(status);
  const bool had_reserved = memory_.Finish();
  const StatusCode code = writer_.Finish(status, trailers);
  if (observer_ != nullptr)
    std::exchange(observer_, nullptr)->OnEnded(code, loop().now() - opened_at_);
  if (writer_.parts_left() > 0) return Truncate();
  CountRequest();
  if (had_reserved || writer_.trailer_bytes() > 0) CountResponse();
  writer_.Flush();
  session_->WakeFlush();
}

void ServerCall::CompleteMessage(const Status& status) {
  const SharedBytes rest = method_->handler->RestOfMessage(*this);
  if (rest.size() == writer_.parts_left()) return AppendShared(rest);
  if (!status.ok()) return;
  COPPICE_LOG(kError, "rpc: {} ended {} bytes before its message did", method_->path,
              writer_.parts_left());
}

COPPICE_FLATTEN void ServerCall::TakeInto(std::string& frame, std::size_t size,
                                          Insertions* insertions) {
  if (writer_.MoveTo(frame, size, insertions)) session_->AddDrained(id_);
  memory_.OnSent(size);
  CountResponse();
}

void ServerCall::Cancel() {
  memory_.Finish();
  writer_.Finish();
  writer_.Reset(NGHTTP2_CANCEL);
  session_->WakeFlush();
}

void ServerCall::Evict(const Status& status) {
  finished() ? writer_.Retract(status) : Finish(status, {});
  DropBacklog();
  memory_.DropReservation();
  NotifyDone();
}

// Ends a failed call without the rest of its data. Trailers need no window, so they leave at once.
void ServerCall::Truncate() {
  const bool first = writer_.Silence();
  memory_.DropReservation();
  Count();
  if (!first) return;
  if (plain()) return Cancel();
  if (session_->peer_kind() == PeerKind::kDirectGo && kind_ != Kind::kClientStream) {
    session_->CloseSoon();  // not for a watch, which etcd's client also resumes after Internal
  } else {
    writer_.SubmitTrailers();
  }
  session_->WakeFlush();
}

void ServerCall::Expire() {
  if (session_ == nullptr) return;
  const bool falls_silent = !plain() && !silent() && writer_.parts_left() + writer_.size() > 0;
  if (falls_silent) writer_.Silence();
  if (writable()) {
    ReportUnanswered(StatusCode::kDeadlineExceeded);
    Fail(StatusCode::kDeadlineExceeded, "deadline exceeded");
  } else if (!falls_silent) {
    Cancel();  // the client does not take its answer
  }
  if (falls_silent) {
    Truncate();
    core().deadlines.Add(*this, core().loop.now() + kExpiredSilence);
  }
  NotifyDone();
}

void ServerCall::EndIfHanging(Time now) {
  looked_at_ = now;
  if (method_ == nullptr && writable()) return session_->EndForHeaders();
  const bool streams = kind_ == Kind::kClientStream;
  const bool queued = memory_.queued();
  const bool sends = writable() && !queued && !input_.paused() && !memory_.blocked() &&
                     (streams ? reader_.partial() : !half_closed());
  const Upload* const upload = memory_.active_upload();
  if (sends && upload != nullptr && now - upload->advanced_at() < core().options.patience) return;
  if (memory_.behind_uploads() || (writable() && !queued && !sends)) {  // or with its handler
    progress_ = kNoProgress;
    return;
  }
  // A client that waits for its turn is to take the answers it has meanwhile.
  const std::uint64_t progress = queued       ? session_->bytes_moved()
                                 : finished() ? writer_.size()
                                              : reader_.buffered();
  const bool out_of_time = sends && (!streams || upload != nullptr);
  if (std::exchange(progress_, progress) != progress && !out_of_time) return;
  if (finished()) return Cancel();
  if (queued) {
    Fail(StatusCode::kResourceExhausted, kTooMuch);
  } else {
    Fail(StatusCode::kDeadlineExceeded,
         "the request did not arrive whole in time: send it faster, or less in one request");
  }
  NotifyDone();
}

void ServerCall::NotifyDone() {
  if (std::exchange(heard_, false)) method_->handler->OnDone(*this);
  input_.SetPaused(false);
  reader_.Release(session_->core().buffers);
  Count();
}

void ServerCall::ReportUnanswered(StatusCode code) {
  if (observer_ == nullptr) return;
  std::exchange(observer_, nullptr)
      ->OnUnanswered(code, session_->core().loop.now() - opened_at_,
                     due == kNever ? kNever : due - opened_at_);
}

COPPICE_FLATTEN void ServerCall::Close() {
  ServerCore& core = session_->core();
  Deadlines::Remove(*this);
  writer_.Finish();
  ReportUnanswered(StatusCode::kCancelled);
  if (std::exchange(heard_, false)) method_->handler->OnDone(*this);
  if (method_ != nullptr && method_->keeps_alive) session_->CountKeepAlives(-1);
  memory_.Close();
  core.open_calls.Remove(*this);
  reader_.Release(core.buffers);
  reader_ = MessageReader();
  writer_.Close();
  // A client may have filled it: the next one on this slot need not pay for it.
  if (text_.capacity() > kTextKept) FreeMemory(text_);
  text_.clear();
  metadata_ = Metadata();
  session_ = nullptr;
  core.FreeCall(*this);  // which may delete it
}

}  // namespace coppice::rpc
