#pragma once

#include <cstddef>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "common/rpc/http/http1_host.h"
#include "common/rpc/http/json_splitter.h"
#include "common/rpc/http/plain_call.h"
#include "common/rpc/http/websocket_codec.h"
#include "common/rpc/upload.h"

namespace coppice::rpc {

// WebSocketSession runs one gateway call over an upgraded connection. As in etcd, the client's
// messages together form the request body, so a message may hold several JSON objects or part of
// one. Each response is one text message, and the connection ends with the call.
//
// Requests wait while the call takes none, and the connection is not read while too many wait
// or while a large one waits for memory. Thread: the loop's.
class WebSocketSession final : private PlainCall::Client, private Upload::Sender {
 public:
  // `core` has a Transcoder. Both it and `host` outlive the session.
  WebSocketSession(ServerCore& core, Http1Host& host, std::string path, PlainHeaders headers);
  ~WebSocketSession() override;

  void Receive(std::string_view bytes);
  void Produce(std::string& out);  // appends all that is to be sent
  void Drain();                    // the server shuts down
  // Closes the session if a request has been incomplete for ServerOptions::patience.
  void Tick(Time now);

  bool closed() const { return codec_.closed(); }  // nothing follows the next Produce
  bool wants_bytes() const;  // false: stop reading, and ask again after Produce
  std::size_t held_bytes() const;

 private:
  bool CanDeliver() const;
  void DeliverRequests();
  void Deliver(std::string_view json);
  void AdmitPart(bool delivered);
  void StartCall(std::string_view json);
  bool awaits_memory() const { return upload_ != nullptr && upload_->waiting(); }

  void Begin(int /*status*/, std::string_view /*content_type*/, const PlainCall::Fields& /*fields*/,
             std::optional<std::size_t> /*size*/) override {
    if (upload_ != nullptr && upload_->complete()) upload_.reset();
  }
  void Append(std::string_view body) override;
  void End() override;
  void ResumeReading() override { host_.WakeFlush(); }
  Charge Hold(std::size_t bytes) override { return host_.Hold(bytes); }
  std::size_t unsent_bytes() const override { return codec_.unsent_bytes() + host_.unsent_bytes(); }
  int listener() const override { return host_.listener(); }
  io::Origin origin() const override { return host_.origin(); }
  Upload* upload() override { return upload_.get(); }

  std::uint64_t received_bytes() const override { return received_bytes_; }
  void OnUploadResumed() override;
  void OnUploadStalled(const Status& status) override;

  ServerCore& core_;
  Http1Host& host_;
  const std::string path_;
  const PlainHeaders headers_;
  WebSocketCodec codec_;
  std::shared_ptr<PlainCall> call_;  // null while a method with a single request awaits it
  std::unique_ptr<Upload> upload_;   // of the input that has not been delivered
  std::string request_;              // a single request that is complete, while it waits for memory
  std::uint64_t received_bytes_ = 0;

  std::string body_;
  std::size_t delivered_bytes_ = 0;  // of body_
  JsonSplitter splitter_;
  bool backlog_ = false;     // body_ may hold complete requests
  bool body_ended_ = false;  // further messages are discarded
  bool draining_ = false;
  bool above_low_ = false;  // the call's unsent bytes have reached Call::kLowWater
  Time incomplete_since_ = kNever;
  io::Loop::TimerId resume_ = 0;  // continues with the backlog in the next turn
};

}  // namespace coppice::rpc
