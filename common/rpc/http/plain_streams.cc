#include "common/rpc/http/plain_streams.h"

#include <memory>
#include <string>
#include <utility>

#include "absl/strings/ascii.h"
#include "common/base/free_memory.h"
#include "common/rpc/call.h"
#include "common/rpc/http/plain_call.h"
#include "common/rpc/http/route.h"

namespace coppice::rpc {
namespace {

// One request: gathers its body, then has its turn.
class PlainStream final : private PlainCall::Client {
 public:
  PlainStream(ServerCall& call, HttpRoute route) : call_(call), route_(std::move(route)) {
    Count();
  }
  ~PlainStream() override {
    if (plain_ != nullptr) std::exchange(plain_, nullptr)->Leave(&call_);
    call_.CountPlain(0);
  }

  void Receive(std::string_view bytes) {
    if (route_.kind != HttpRoute::Kind::kCall) return;  // only a call has a use for the body
    if (body_.size() + bytes.size() > JsonBytesMax(call_.core().options)) {
      FreeMemory(body_);
      Count();
      return SendPage({413, "text/plain", "the body is too large\n"});
    }
    body_ += bytes;
    Count();
  }
  // Again, if the answer was postponed.
  void Answer() {
    if (route_.kind == HttpRoute::Kind::kFixed) return SendPage(route_.response);
    if (route_.kind == HttpRoute::Kind::kPage) {
      return SendPage(call_.core().http(route_.path, route_.query));
    }
    if (plain_ == nullptr) {
      plain_ = PlainCall::Make(call_.core(), *this, route_.path, body_, Headers());
    }
    FreeMemory(body_);
    Count();
    if (plain_ == nullptr) return;
    const std::shared_ptr<PlainCall> plain = plain_;
    if (plain->long_lived()) call_.EndUpload();
    plain->Begin();
    if (drains_) plain->Shutdown();
  }
  bool Abort(const Status& status) {
    if (route_.kind != HttpRoute::Kind::kCall) return false;
    if (plain_ != nullptr) {
      plain_->Abort(status);
    } else {
      PlainCall::SendError(*call_.core().options.transcoder, *this, status);
    }
    return true;
  }
  void Drained() {
    if (plain_ != nullptr) plain_->Drained();
  }
  void Shutdown() {
    drains_ = true;
    if (plain_ != nullptr) plain_->Shutdown();
  }

 private:
  PlainHeaders Headers() const {
    const Metadata& said = call_.metadata();
    PlainHeaders headers{.token = std::string(said.token),
                         .unknown_key = std::string(said.unknown_key),
                         .traceparent = std::string(said.traceparent()),
                         .flag = said.flag,
                         .any_key = said.any_key,
                         .deadline = call_.deadline()};
    std::copy(said.values.begin(), said.values.end(), headers.values.begin());
    return headers;
  }
  void SendPage(const HttpResponse& page) {
    Begin(page.status, page.content_type, {}, page.body.size());
    call_.AppendPlain(page.body);
    call_.EndPlain();
  }
  void Count() {
    call_.CountPlain(route_.held_bytes() + body_.size() +
                     (plain_ == nullptr ? 0 : plain_->held_bytes()));
  }

  void Begin(int status, std::string_view content_type, const PlainCall::Fields& fields,
             std::optional<std::size_t> size) override {
    PlainCall::Fields all = fields;
    for (const auto& [name, value] : route_.headers) {
      all.emplace_back(absl::AsciiStrToLower(name), value);
    }
    call_.BeginPlain(status, content_type, all, size);
  }
  void Append(std::string_view body) override { call_.AppendPlain(body); }
  void End() override { call_.EndPlain(); }
  void Held(std::size_t bytes) override { call_.CountPlain(route_.held_bytes() + bytes); }
  Charge Hold(std::size_t bytes) override { return call_.Hold(bytes); }
  bool Postpone(std::size_t bytes) override { return call_.Postpone(bytes, /*shared=*/false); }
  Upload* upload() override { return call_.upload(); }
  void Evict(const Status& status) override { call_.Evict(status); }
  std::size_t unsent_bytes() const override { return call_.unsent_bytes(); }
  std::uint64_t delivered_bytes() const override { return call_.delivered_bytes(); }
  int listener() const override { return call_.listener(); }
  io::Origin origin() const override { return call_.origin(); }
  ConnectionState* connection_state() override { return call_.connection_state(); }

  ServerCall& call_;
  const HttpRoute route_;
  std::string body_;
  std::shared_ptr<PlainCall> plain_;
  bool drains_ = false;
};

class Handler final : public CallHandler {
 public:
  void OnMessage(Call& call, std::string_view bytes) override { StreamOf(call).Receive(bytes); }
  void OnHalfClose(Call& call) override { StreamOf(call).Answer(); }
  void OnDrained(Call& call) override { StreamOf(call).Drained(); }
  void OnShutdown(Call& call) override { StreamOf(call).Shutdown(); }
  void OnDone(Call& call) override {
    delete &StreamOf(call);
    call.context = nullptr;
  }

 private:
  static PlainStream& StreamOf(Call& call) { return *static_cast<PlainStream*>(call.context); }
};

}  // namespace

const MethodSpec& PlainMethod() {
  static Handler handler;
  static const MethodSpec kMethod = {"plain HTTP", true, true, &handler};
  return kMethod;
}

bool IsPlain(const ServerCore& core, const RequestHead& head) {
  if (head.grpc() || head.method() != nullptr) return false;
  if (head.post()) return core.options.transcoder != nullptr;
  return core.http != nullptr;
}

void StartPlain(ServerCall& call, const RequestHead& head, bool encrypted) {
  const RouteInput input = {.method = head.http_method(),
                            .target = head.path(),
                            .host = head.host(),
                            .origin = head.origin(),
                            .encrypted = encrypted,
                            .has_common_name = !call.common_name().empty()};
  call.context = new PlainStream(call, RouteRequest(call.core().options, input));
}

void FailPlain(ServerCall& call, const Status& status) {
  if (call.context != nullptr && static_cast<PlainStream*>(call.context)->Abort(status)) return;
  if (call.replied()) return call.Cancel();
  Transcoder* const transcoder = call.core().options.transcoder;
  const std::string text =
      transcoder == nullptr ? std::string(status.message()) : transcoder->ErrorText(status, false);
  call.BeginPlain(transcoder == nullptr ? 503 : transcoder->HttpStatusOf(status.code()),
                  "application/json", {}, text.size());
  call.AppendPlain(text);
  call.EndPlain();
}

}  // namespace coppice::rpc
