#include "common/rpc/http/websocket.h"

#include <algorithm>
#include <utility>

#include "common/base/free_memory.h"
#include "common/rpc/http/route.h"
#include "common/rpc/server_core.h"

namespace coppice::rpc {
namespace {

constexpr std::size_t kWebSocketBacklogBytes = 64U << 10;
constexpr int kWebSocketRequestsAtOnce = 64;  // then other connections have their turn

}  // namespace

WebSocketSession::WebSocketSession(ServerCore& core, Http1Host& host, std::string path,
                                   PlainHeaders headers)
    : core_(core),
      host_(host),
      path_(std::move(path)),
      headers_(std::move(headers)),
      codec_(JsonBytesMax(core.options)) {
  call_ = PlainCall::OpenStream(core_, *this, path_, headers_);
}

WebSocketSession::~WebSocketSession() {
  if (call_ != nullptr) call_->Leave();
  if (resume_ != 0) core_.loop.Cancel(resume_);
}

bool WebSocketSession::wants_bytes() const {
  // The second limit bounds the pongs of a client that does not read.
  return !awaits_memory() && (!backlog_ || body_.size() < kWebSocketBacklogBytes) &&
         codec_.unsent_bytes() < Call::kHighWater;
}

std::size_t WebSocketSession::held_bytes() const {
  return codec_.held_bytes() + body_.capacity() + request_.size() +
         (call_ == nullptr ? 0 : call_->held_bytes());
}

void WebSocketSession::Receive(std::string_view bytes) {
  received_bytes_ += bytes.size();
  codec_.Receive(bytes, body_);
  backlog_ ? AdmitPart(/*delivered=*/false) : DeliverRequests();
}

bool WebSocketSession::CanDeliver() const {
  return call_ == nullptr || call_->wants_request();
}

void WebSocketSession::DeliverRequests() {
  const std::size_t size_max = JsonBytesMax(core_.options);
  std::string_view rest = std::string_view(body_).substr(delivered_bytes_);
  for (int count = 0; !rest.empty() && !body_ended_; ++count) {
    if (count == kWebSocketRequestsAtOnce || !CanDeliver()) {
      backlog_ = true;
      delivered_bytes_ = body_.size() - rest.size();
      return AdmitPart(/*delivered=*/false);
    }
    const std::string_view json = splitter_.Next(rest);
    if ((json.empty() ? rest : json).size() > size_max) {
      body_ended_ = true;
      codec_.CloseTooBig();
    } else if (json.empty()) {
      break;
    } else {
      Deliver(json);
    }
  }
  backlog_ = false;
  delivered_bytes_ = 0;
  const std::size_t taken = body_.size() - (body_ended_ ? 0 : rest.size());
  body_.erase(0, taken);
  if (taken > 0) body_.shrink_to_fit();
  if (body_ended_) codec_.DiscardMessages();
  AdmitPart(/*delivered=*/taken > 0);
}

// A request may span messages, so its size is never known.
void WebSocketSession::AdmitPart(bool delivered) {
  if (upload_ != nullptr && upload_->complete()) return;
  const std::size_t bytes = body_.size() + codec_.message_bytes();
  // If much of the next request has arrived already, it inherits the memory.
  if (bytes == 0 || (delivered && bytes <= kWebSocketBacklogBytes)) upload_.reset();
  // A backlog is bounded by wants_bytes.
  if (upload_ == nullptr && (backlog_ ? codec_.in_message() : bytes > 0)) {
    Sender& sender = *this;
    upload_ = std::make_unique<Upload>(
        core_.loop, core_.options.memory, sender,
        Upload::Size{.bytes = JsonBytesMax(core_.options), .exact = false});
  }
  if (upload_ != nullptr) upload_->OnReceived(bytes);
}

void WebSocketSession::OnUploadResumed() {
  if (upload_->complete() && !closed()) StartCall(std::exchange(request_, {}));
  host_.WakeFlush();
}

void WebSocketSession::OnUploadStalled(const Status& status) {
  call_ != nullptr ? call_->Abort(status)
                   : PlainCall::SendError(*core_.options.transcoder, *this, status);
  DeliverRequests();  // which frees the input
}

void WebSocketSession::StartCall(std::string_view json) {
  call_ = PlainCall::Make(core_, *this, path_, json, headers_);
  if (call_ == nullptr) return;
  if (call_->long_lived()) upload_.reset();
  call_->Begin();
}

void WebSocketSession::Deliver(std::string_view json) {
  incomplete_since_ = kNever;
  if (call_ == nullptr) {
    body_ended_ = true;
    if (upload_ == nullptr || upload_->OnComplete(json.size())) return StartCall(json);
    request_ = json;
    return;
  }
  const Status status = call_->AddRequest(json);
  if (status.ok()) return;
  body_ended_ = true;
  call_->Abort(status);
}

void WebSocketSession::Append(std::string_view body) {
  if (body.ends_with('\n')) body.remove_suffix(1);
  if (!body.empty()) codec_.SendText(body);
  host_.WakeFlush();
}

void WebSocketSession::End() {
  using Code = WebSocketCodec::CloseCode;
  body_ended_ = true;
  codec_.Close(draining_ ? Code::kGoingAway : Code::kNormal);
  host_.WakeFlush();
}

void WebSocketSession::Produce(std::string& out) {
  if (call_ != nullptr && call_->unsent_bytes() >= Call::kLowWater) above_low_ = true;
  codec_.Produce(out);
  if (above_low_ && call_->unsent_bytes() < Call::kLowWater) {
    above_low_ = false;
    call_->Drained();
  }
  if (!backlog_ || resume_ != 0 || !CanDeliver()) return;
  resume_ = core_.loop.RunAt(core_.loop.now(), [this] {
    resume_ = 0;
    DeliverRequests();
    host_.WakeFlush();
  });
}

void WebSocketSession::Drain() {
  draining_ = true;
  call_ != nullptr ? call_->Shutdown() : End();
}

void WebSocketSession::Tick(Time now) {
  const bool incomplete = call_ == nullptr || codec_.in_message() || !body_.empty();
  // Under back-pressure, the rest of the request may be waiting for us.
  const bool throttled = backlog_ || awaits_memory() || unsent_bytes() >= Call::kLowWater;
  if (!incomplete || throttled) {
    incomplete_since_ = kNever;
    return;
  }
  incomplete_since_ = std::min(incomplete_since_, now);
  const Time advanced_at = upload_ == nullptr ? 0 : upload_->advanced_at();
  if (now - std::max(incomplete_since_, advanced_at) < core_.options.patience) return;
  body_ended_ = true;
  codec_.Close(WebSocketCodec::CloseCode::kPolicyViolation,
               "timed out waiting for a complete JSON request");
  host_.WakeFlush();
}

}  // namespace coppice::rpc
