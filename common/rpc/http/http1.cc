#include "common/rpc/http/http1.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "common/base/free_memory.h"
#include "common/rpc/framing.h"
#include "common/rpc/http/websocket.h"
#include "common/rpc/http/websocket_handshake.h"
#include "common/rpc/server_core.h"

namespace coppice::rpc {
namespace {

// Of the responses to requests that arrive in one piece. Responses are larger than requests, so the
// connection is closed after this much.
constexpr std::size_t kAnswersBytesMax = 1U << 20;
constexpr int kAnswersMax = 16;

void AppendHeaderLines(const PlainCall::Fields& fields, std::string& out) {
  for (const auto& [name, value] : fields) {
    out.append(name).append(": ");
    for (const char c : value) out += c == '\r' || c == '\n' ? ' ' : c;
    out += "\r\n";
  }
}

Status ReadCallHeaders(const Http1Request& request, ServerCore& core, PlainHeaders& headers) {
  constexpr std::string_view kGatewayPrefix = "grpc-metadata-";
  std::string_view authorization;
  for (const auto& [key, value] : request.headers) {
    std::string_view name = key;
    if (name.starts_with(kGatewayPrefix)) name.remove_prefix(kGatewayPrefix.size());
    if (name == "grpc-timeout" && !value.empty()) {
      const std::optional<Micros> timeout = ParseTimeout(value);
      if (!timeout) {
        return MakeStatus(StatusCode::kInvalidArgument,
                          "invalid grpc-timeout: give a number and a unit, such as 5S or 500m");
      }
      headers.deadline = core.loop.Refresh() + *timeout;
    } else if (core.options.keys.IsFlag(name)) {
      headers.flag = headers.flag || value == "true";
    } else if (name == "token") {
      if (headers.token.empty()) headers.token = value;
    } else if (name == "authorization") {
      if (authorization.empty()) authorization = value;
    } else if (name == "traceparent") {
      if (headers.traceparent.empty()) headers.traceparent = value;
    } else if (const std::optional<std::size_t> place = core.options.keys.Find(name)) {
      std::string& list = headers.values[*place];
      list.append(list.empty() ? "" : ",").append(value);
      headers.any_key = true;
    } else if (core.options.keys.HasPrefix(name)) {
      headers.unknown_key = name;
      headers.any_key = true;
    }
  }
  if (headers.token.empty()) headers.token = authorization;
  return OkStatus();
}

}  // namespace

Http1Session::Http1Session(const HttpHandler& handler) : handler_(handler) {}

Http1Session::Http1Session(ServerCore& core, Host& host)
    : handler_(core.http), core_(&core), host_(&host) {}

Http1Session::~Http1Session() {
  if (call_ != nullptr) std::exchange(call_, nullptr)->Leave();
}

const ServerOptions& Http1Session::options() const {
  static const ServerOptions kPagesOnly;
  return core_ != nullptr ? core_->options : kPagesOnly;
}

std::size_t Http1Session::BodyMax() const {
  // The body of a GET means nothing (RFC 9110, section 9.3.1), but some clients send one.
  return options().transcoder != nullptr ? JsonBytesMax(options()) : Http1Parser::kHeadBytesMax;
}

bool Http1Session::wants_bytes() const {
  if (upgraded()) return websocket_->wants_bytes();
  // Pipelined requests wait at the client too, but a long call has to notice a disconnect.
  if (call_ != nullptr) return call_->long_lived() || unread_.size() <= Upload::kExemptBytes;
  return !awaits_memory();
}

std::size_t Http1Session::held_bytes() const {
  return unread_bytes() + answer_.size() + (route_ ? route_->held_bytes() : 0) +
         (call_ == nullptr ? 0 : call_->held_bytes()) + (upgraded() ? websocket_->held_bytes() : 0);
}

void Http1Session::Drain() {
  if (call_ != nullptr) call_->Shutdown();
  if (upgraded()) websocket_->Drain();
}

void Http1Session::Tick(Time now) {
  if (upgraded()) websocket_->Tick(now);
}

bool Http1Session::Receive(std::string_view bytes, std::string& out) {
  received_bytes_ += bytes.size();
  unread_.append(bytes);
  std::string_view input = unread_;
  for (int answers = 1; !busy() && !closing_; ++answers) {
    const bool served = ServeRequest(input);
    if (call_ != nullptr) break;
    out += answer_;
    FreeMemory(answer_);
    if (!served) break;
    if (out.size() > kAnswersBytesMax || answers == kAnswersMax) closing_ = true;
  }
  if (upgraded()) websocket_->Receive(std::exchange(input, {}));
  if (input.size() < unread_.size()) {
    unread_.erase(0, unread_.size() - input.size());
    if (unread_.size() < unread_.capacity() / 4) unread_.shrink_to_fit();
  }
  // What a client sends before it has its answer waits, up to a bound.
  return busy() ? unread_.size() <= Http1Parser::kHeadBytesMax + BodyMax() : !closing_;
}

bool Http1Session::ServeRequest(std::string_view& input) {
  using Result = Http1Parser::Result;
  if (parser_ == nullptr) {
    // Some clients send an empty line after a body (RFC 9112, section 2.2).
    input.remove_prefix(std::min(input.find_first_not_of("\r\n"), input.size()));
    if (input.empty()) return false;
    parser_ = std::make_unique<Http1Parser>(BodyMax());
    http10_ = bodiless_ = false;
  }
  const Http1Request& request = parser_->request();
  Result result = parser_->Parse(input);
  const bool new_head = result == Result::kHead;
  if (new_head) {
    ReadHead(request);
    result = parser_->Parse(input);
  }
  if (route_ && route_->response.status >= 400) {
    closing_ = true;  // the body of a refused request is not awaited
    Dispatch(request);
  } else if (result == Result::kNeedMore) {
    if (new_head && request.expects_continue) answer_ += "HTTP/1.1 100 Continue\r\n\r\n";
    if (route_ && options().transcoder != nullptr) AdmitPart(request);
    return false;
  } else if (result == Result::kError) {
    closing_ = true;
    Respond({parser_->error().status, "text/plain", parser_->error().message + "\n"});
  } else {
    closing_ = !request.keep_alive;
    if (upload_ != nullptr && !upload_->OnComplete(request.body.size())) return false;
    Dispatch(request);
  }
  EndRequest();
  return true;
}

void Http1Session::EndRequest() {
  parser_.reset();
  if (call_ == nullptr || call_->long_lived()) upload_.reset();
  if (call_ == nullptr) route_.reset();
}

void Http1Session::AdmitPart(const Http1Request& request) {
  const bool exact = request.content_length > 0;
  const Upload::Size size{.bytes = exact ? request.content_length : BodyMax(), .exact = exact};
  if (size.bytes <= Upload::kExemptBytes) return;
  if (upload_ == nullptr) {
    Sender& sender = *this;
    upload_ = std::make_unique<Upload>(core_->loop, options().memory, sender, size);
  }
  upload_->OnReceived(request.body.size());
}

void Http1Session::OnUploadResumed() {
  host_->WakeFlush();
  if (!upload_->complete()) return;
  Dispatch(parser_->request());
  EndRequest();
}

void Http1Session::OnUploadStalled(const Status& status) {
  closing_ = true;
  parser_.reset();
  PlainCall::SendError(*options().transcoder, *this, status);
}

void Http1Session::ReadHead(const Http1Request& request) {
  http10_ = request.http10;
  bodiless_ = request.method == "HEAD";
  const bool named = host_ != nullptr && !host_->common_name().empty();
  route_ = RouteRequest(options(), {.method = request.method,
                                    .target = request.target,
                                    .host = request.host,
                                    .origin = request.Header("origin"),
                                    .encrypted = host_ != nullptr && host_->encrypted(),
                                    .websocket = request.websocket,
                                    .has_common_name = named});
}

void Http1Session::Dispatch(const Http1Request& request) {
  switch (route_->kind) {
    case HttpRoute::Kind::kFixed:
      return Respond(route_->response);
    case HttpRoute::Kind::kPage:
      return Respond(handler_ ? handler_(route_->path, route_->query)
                              : HttpResponse{404, "text/plain", ""});
    case HttpRoute::Kind::kCall:
    case HttpRoute::Kind::kWebSocket:
      return StartCall(request);
  }
}

void Http1Session::StartCall(const Http1Request& request) {
  PlainHeaders headers;
  if (const Status status = ReadCallHeaders(request, *core_, headers); !status.ok()) {
    return PlainCall::SendError(*options().transcoder, *this, status);
  }
  if (route_->kind == HttpRoute::Kind::kWebSocket) return Upgrade(request, std::move(headers));
  answered_ = above_low_ = false;
  call_ = PlainCall::Make(*core_, *this, route_->path, request.body, std::move(headers));
  if (call_ != nullptr) call_->Begin();
}

void Http1Session::Upgrade(const Http1Request& request, PlainHeaders headers) {
  const Status status = AcceptWebSocket(request, route_->headers, headers.token);
  if (!status.ok()) return PlainCall::SendError(*options().transcoder, *this, status);
  const std::optional<HttpAccess>& access = options().http_access;
  if (headers.token.empty() && access &&
      access->TrustsCookies(request.Header("origin"), request.host, host_->encrypted())) {
    headers.token = TokenCookie(request);
  }
  answer_ += "HTTP/1.1 101 Switching Protocols\r\n";
  AppendHeaderLines(route_->headers, answer_);
  answer_ += "\r\n";
  closing_ = true;
  websocket_ = std::make_unique<WebSocketSession>(*core_, *host_, route_->path, std::move(headers));
}

void Http1Session::Respond(const HttpResponse& response) {
  Begin(response.status, response.content_type, {}, response.body.size());
  if (!bodiless_) answer_ += response.body;
}

void Http1Session::Begin(int status, std::string_view content_type, const PlainCall::Fields& fields,
                         std::optional<std::size_t> size) {
  upload_.reset();
  // HTTP/1.0 has no chunks: a body of unknown length ends with the connection.
  chunked_ = !size && !http10_;
  if (last_response_ || (!size && http10_)) closing_ = true;
  answer_ += fmt::format("HTTP/1.{} {} {}\r\nContent-Type: {}\r\n", http10_ ? 0 : 1, status,
                         ReasonPhrase(status), content_type);
  if (route_) AppendHeaderLines(route_->headers, answer_);
  AppendHeaderLines(fields, answer_);
  if (closing_) {
    answer_ += "Connection: close\r\n";
  } else if (http10_) {
    answer_ += "Connection: keep-alive\r\n";
  }
  if (size) answer_ += fmt::format("Content-Length: {}\r\n", *size);
  if (chunked_) answer_ += "Transfer-Encoding: chunked\r\n";
  answer_ += "\r\n";
}

void Http1Session::Append(std::string_view body) {
  if (chunked_) {
    answer_ += fmt::format("{:x}\r\n{}\r\n", body.size(), body);
  } else {
    answer_ += body;
  }
  host_->WakeFlush();
}

void Http1Session::End() {
  if (chunked_) answer_ += "0\r\n\r\n";
  answered_ = true;
  host_->WakeFlush();
}

void Http1Session::Evict(const Status& /*status*/) {
  FreeMemory(answer_);
  upload_.reset();
  produced_ = 0;
  closing_ = true;
  host_->WakeFlush();
  std::exchange(call_, nullptr)->Leave();
}

void Http1Session::Produce(std::string& out, std::size_t size_max) {
  if (call_ == nullptr) out += std::exchange(answer_, {});
  if (upgraded()) {
    websocket_->Produce(out);
    if (websocket_->closed()) websocket_.reset();
  }
  if (call_ == nullptr) return;
  if (call_->unsent_bytes() >= Call::kLowWater) above_low_ = true;
  const std::string_view piece =
      std::string_view(answer_).substr(produced_, size_max - std::min(size_max, out.size()));
  out += piece;
  produced_ += piece.size();
  if (2 * produced_ >= answer_.size()) {
    answer_.erase(0, std::exchange(produced_, 0));
    answer_.shrink_to_fit();
  }
  if (answered_ && answer_.empty()) {
    route_.reset();
    return std::exchange(call_, nullptr)->Leave();
  }
  if (above_low_ && call_->unsent_bytes() < Call::kLowWater) {
    above_low_ = false;
    call_->Drained();
  }
}

}  // namespace coppice::rpc
