#pragma once

#include <cstddef>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "common/rpc/http/http1_host.h"
#include "common/rpc/http/http1_parser.h"
#include "common/rpc/http/plain_call.h"
#include "common/rpc/http/route.h"
#include "common/rpc/server.h"
#include "common/rpc/upload.h"

namespace coppice::rpc {

class WebSocketSession;

// Http1Session serves HTTP/1.0 and HTTP/1.1 on a connection (RFC 9112), one request at a time:
// pages such as /health and, if there is a Transcoder, POSTs that call gRPC methods. After an
// upgrade it passes everything to a WebSocketSession. Thread: the loop's.
class Http1Session final : private PlainCall::Client, private Upload::Sender {
 public:
  using Host = Http1Host;

  // Serves only pages.
  explicit Http1Session(const HttpHandler& handler);
  // `host` outlives the session.
  Http1Session(ServerCore& core, Host& host);
  ~Http1Session() override;

  // Returns false if the connection is to be closed once `out` has been sent, which has at most one
  // answer beyond 1 MiB.
  bool Receive(std::string_view bytes, std::string& out);
  // Appends what calls have to send, until `out` has about `size_max` bytes.
  void Produce(std::string& out, std::size_t size_max = SIZE_MAX);
  void Drain();
  // That response says so. Closing an idle connection instead could race with a request.
  void CloseAfterNextResponse() { last_response_ = true; }
  void Tick(Time now);  // enforces a WebSocket's time limit

  // From the end of a request until its response is produced.
  bool busy() const {
    return call_ != nullptr || upgraded() || !answer_.empty() ||
           (upload_ != nullptr && upload_->complete());
  }
  bool upgraded() const { return websocket_ != nullptr; }
  bool closing() const { return closing_; }  // the connection ends once it is not busy
  bool wants_bytes() const;                  // false: stop reading, and ask again after Produce
  bool awaits_memory() const { return upload_ != nullptr && upload_->waiting(); }
  Time advanced_at() const { return upload_ == nullptr ? 0 : upload_->advanced_at(); }
  std::size_t held_bytes() const;
  // Held for requests that are incomplete or wait for their turn.
  std::size_t unread_bytes() const {
    return unread_.size() + (parser_ == nullptr ? 0 : parser_->held_bytes());
  }

 private:
  const ServerOptions& options() const;
  std::size_t BodyMax() const;
  // Returns false if `input` ends within the request.
  bool ServeRequest(std::string_view& input);
  void ReadHead(const Http1Request& request);
  void AdmitPart(const Http1Request& request);
  void EndRequest();
  void Dispatch(const Http1Request& request);
  void StartCall(const Http1Request& request);
  void Upgrade(const Http1Request& request, PlainHeaders headers);
  void Respond(const HttpResponse& response);

  void Begin(int status, std::string_view content_type, const PlainCall::Fields& fields,
             std::optional<std::size_t> size) override;
  void Append(std::string_view body) override;
  void End() override;
  void Evict(const Status& status) override;
  void Held(std::size_t /*bytes*/) override { host_->WakeFlush(); }  // which counts them
  Charge Hold(std::size_t bytes) override { return host_->Hold(bytes); }
  std::size_t unsent_bytes() const override {
    return answer_.size() - produced_ + host_->unsent_bytes();
  }
  std::uint64_t delivered_bytes() const override { return host_->delivered_bytes(); }
  int listener() const override { return host_->listener(); }
  io::Origin origin() const override { return host_->origin(); }
  ConnectionState* connection_state() override { return &connection_state_; }
  Upload* upload() override { return upload_.get(); }

  std::uint64_t received_bytes() const override { return received_bytes_; }
  void OnUploadResumed() override;
  void OnUploadStalled(const Status& status) override;

  const HttpHandler& handler_;
  ServerCore* const core_ = nullptr;
  Host* const host_ = nullptr;
  ConnectionState connection_state_;
  std::string unread_;
  bool closing_ = false;
  bool last_response_ = false;
  std::unique_ptr<WebSocketSession> websocket_;
  std::uint64_t received_bytes_ = 0;

  // The current request.
  std::unique_ptr<Upload> upload_;       // if its body is large
  std::unique_ptr<Http1Parser> parser_;  // until it is served
  std::optional<HttpRoute> route_;       // from its head until it is answered
  bool http10_ = false;
  bool bodiless_ = false;  // the method is HEAD
  std::shared_ptr<PlainCall> call_;
  std::string answer_;
  std::size_t produced_ = 0;  // of answer_; 0 without a call
  bool chunked_ = false;      // it is sent in chunks
  bool answered_ = false;     // it is whole
  bool above_low_ = false;    // so much of it was unsent
};

}  // namespace coppice::rpc
