#pragma once

#include <array>
#include <cstddef>
#include <deque>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "common/io/loop.h"
#include "common/io/reservation.h"
#include "common/rpc/http/transcoder.h"
#include "common/rpc/server.h"

namespace coppice::rpc {

class ServerCore;
class Upload;

// What a plain HTTP client's request says beside its path and body.
struct PlainHeaders {
  std::array<std::string, MetadataKeys::kMax> values{};  // these six as in Metadata
  std::string token{};
  std::string unknown_key{};
  std::string traceparent{};
  bool flag = false;
  bool any_key = false;
  Time deadline = kNever;
};

// PlainCall is a gRPC method's call by a plain HTTP client: its handler sees no difference. A unary
// answer is one body, with the trailers as headers. A stream's is a line for each message. Thread:
// the loop's.
class PlainCall final : public Call, public std::enable_shared_from_this<PlainCall> {
 public:
  using Fields = std::vector<std::pair<std::string, std::string>>;

  // Who called, and how an answer travels there. None of these calls back at once.
  class Client {
   public:
    virtual ~Client() = default;
    // `size`: the body's; nothing: it comes in pieces.
    virtual void Begin(int status, std::string_view content_type, const Fields& fields,
                       std::optional<std::size_t> size) = 0;
    virtual void Append(std::string_view body) = 0;
    virtual void End() = 0;
    virtual void Evict(const Status& /*status*/) {}            // as Call's; this one may call Leave
    virtual Charge Hold(std::size_t /*bytes*/) { return {}; }  // as Call's
    virtual void Held(std::size_t /*bytes*/) {}                // by the call, from now on
    virtual bool Postpone(std::size_t /*bytes*/) { return false; }  // as Call's; Begin comes again
    virtual Upload* upload() { return nullptr; }  // of the request, if that is large
    virtual void ResumeReading() {}               // wants_request() may have become true
    virtual std::size_t unsent_bytes() const = 0;
    virtual std::uint64_t delivered_bytes() const { return 0; }  // as Call's
    virtual int listener() const = 0;
    virtual io::Origin origin() const = 0;
    virtual ConnectionState* connection_state() { return nullptr; }  // as Call's
  };

  // Of a POST. Null: it calls nothing, and `client` has the answer.
  static std::shared_ptr<PlainCall> Make(ServerCore& core, Client& client, std::string_view path,
                                         std::string_view body, PlainHeaders headers);
  // Starts a call whose requests follow by AddRequest. Null: `path` has no method that takes a
  // stream of requests.
  static std::shared_ptr<PlainCall> OpenStream(ServerCore& core, Client& client,
                                               std::string_view path, PlainHeaders headers);
  // Answers a request for which no call is made.
  static void SendError(Transcoder& transcoder, Client& client, const Status& status);
  PlainCall(io::Loop& loop, Client& client, Transcoder& transcoder, const MethodSpec& method,
            PlainHeaders headers, std::vector<std::string> messages);

  // Gives the handler all that the client sent.
  void Begin();
  // After OpenStream. AddRequest fails if `json` is malformed, and is called only while
  // wants_request().
  Status AddRequest(std::string_view json);
  void EndRequests();
  bool wants_request() const { return reading_ && !finished_ && unsent_bytes() < kHighWater; }
  // Ends the response with `status` now, whatever the handler is doing.
  void Abort(const Status& status);
  // The client has its answer, is gone, or has waited long enough. Nothing more is sent.
  // `stream` carried the call over HTTP/2. Any other client can leave only with its connection.
  void Leave(const Call* stream = nullptr);
  // What was sent is on its way: a stream's handler may go on.
  void Drained();
  // The server drains: a call without an end of its own is to have one.
  void Shutdown() {
    if (!finished_) method_.handler->OnShutdown(*this);
  }
  std::size_t held_bytes() const { return held_; }
  bool long_lived() const { return method_.long_lived(); }

  CallId id() const override { return {}; }
  const Metadata& metadata() const override { return metadata_; }
  Time deadline() const override { return headers_.deadline; }
  int listener() const override { return client_ == nullptr ? 0 : client_->listener(); }
  io::Origin origin() const override {
    return client_ == nullptr ? io::Origin() : client_->origin();
  }
  ConnectionState* connection_state() override {
    return client_ == nullptr ? nullptr : client_->connection_state();
  }
  void Write(std::span<const std::string_view> pieces) override;
  void BeginParts(std::size_t total) override;
  void AppendPart(std::string_view part) override;
  void Finish(const Status& status,
              std::span<const std::pair<std::string_view, std::string_view>> trailers) override;
  std::size_t unsent_bytes() const override;
  Charge Hold(std::size_t bytes) override {
    return client_ == nullptr ? Charge() : client_->Hold(bytes);
  }
  bool Postpone(std::size_t bytes, bool shared) override;
  bool MayDelay(bool refused) const override;
  void OnDelayed() override;
  std::uint64_t delivered_bytes() const override {
    return client_ == nullptr ? 0 : client_->delivered_bytes();
  }
  std::shared_ptr<const bool> ConnectionClosed() const override {
    return stream_ == nullptr ? std::make_shared<bool>(!finished_) : stream_->ConnectionClosed();
  }
  void Evict(const Status& status) override;
  // Has no effect on a POST, whose requests have all arrived before the call begins.
  void SetReading(bool reading) override;

 private:
  struct Text {
    std::string text;
    bool ready = false;
  };

  Upload* upload() const { return client_ == nullptr ? nullptr : client_->upload(); }
  void Start();
  void ReportUnanswered(StatusCode code);
  void ReportEnd(StatusCode code);
  void Count(std::size_t before, std::size_t now);
  void Translate(std::string message);
  void SendReady();
  void SendLine(std::string line);
  void SendEnd();

  io::Loop& loop_;
  Client* client_;                // null once it is gone
  const Call* stream_ = nullptr;  // during Leave
  Transcoder& transcoder_;
  const MethodSpec& method_;
  const PlainHeaders headers_;
  Metadata metadata_;                  // points there
  std::vector<std::string> messages_;  // of the client
  std::string part_;                   // of a message that comes in parts
  std::size_t parts_left_ = 0;
  std::deque<std::shared_ptr<Text>> texts_;  // of the answer's messages, in order
  std::size_t held_ = 0;
  std::size_t translating_ = 0;  // of that: messages of the answer
  bool begun_ = false;           // the answer's head is out
  bool reading_ = true;
  bool observed_ = false;  // the method's observer awaits the end
  bool finished_ = false;
  bool ended_ = false;  // the client has all
  bool done_ = false;   // the handler was told
  const Time started_at_ = loop_.wake_time();
  io::Loop::TimerId deadline_timer_ = 0;
  std::unique_ptr<io::Reservation> reservation_;  // of a large answer to a read
  Status status_;
  Fields trailers_;
};

}  // namespace coppice::rpc
