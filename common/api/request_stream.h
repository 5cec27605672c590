#pragma once

#include <cstddef>
#include <functional>
#include <list>
#include <optional>
#include <string>
#include <string_view>

#include "common/api/edge_call.h"
#include "common/api/identity.h"
#include "common/api/node.h"
#include "common/base/status.h"
#include "common/io/turns.h"
#include "common/rpc/server.h"

namespace coppice::api {

// RequestStream is a client's stream whose messages are requests to the node, each of which one
// message answers, as in etcd's LeaseKeepAlive. So proxies and followers forward them as they do
// unary requests. Answers leave as they come.
//
// While kInFlightMax requests are unanswered, or the client does not read its responses, further
// messages wait in a backlog and flow control stops the client. A request that fails as
// Unavailable, as during a leader change, is retried until its deadline, so the method must be
// idempotent. Any other error ends the stream. PermissionDenied concerns only its own request, so
// the requests that have arrived until then are answered first.
//
// Lives from the call's start until the call is over and the node has no request of it any more.
// Thread: the loop's.
class RequestStream final : private io::TurnTask {
 public:
  static constexpr std::size_t kInFlightMax = 1000;
  // A larger backlog ends the stream. It takes a call without flow control to get there.
  static constexpr std::size_t kBacklogBytesMax = 4U << 20;

  struct Context {
    Node& node;
    io::Loop& loop;
    EdgeObserver* observer;  // or null
    Micros timeout;          // of one request, including its retries
    // Checks a message and fills in its request.
    std::function<Status(rpc::Call& call, std::string_view message, Request& out)> make_request;
  };

  // `context` outlives the call.
  RequestStream(const Context& context, rpc::Call& call);
  RequestStream(const RequestStream&) = delete;
  RequestStream& operator=(const RequestStream&) = delete;

  void OnMessage(std::string_view message);
  void OnDrained();
  void Finish(const Status& status);
  // The client sends no more: the stream ends with the last answer.
  void OnHalfClose();
  // The call must not be touched again. May delete this.
  void OnDone();

 private:
  class Answer;
  struct Retry {
    std::string message;
    Time deadline = 0;
    Time at = 0;
  };

  ~RequestStream() = default;
  bool IsOpen() const { return call_ != nullptr && !finished_; }
  bool HasCapacity() const;
  void Begin(std::string_view message);
  void Serve(std::string_view message, Time deadline);
  bool ScheduleRetry(std::string_view message, Time deadline);  // false: it is too late
  void OnAnswered(std::size_t request_bytes);
  void ServeBacklog();
  void FinishIfIdle();
  void OnTurn(Time now) override;

  const Context& context_;
  rpc::Call* call_;                 // null once it is over
  std::optional<io::Turns> turns_;  // until then
  Identity identity_;
  std::size_t repliers_ = 0;   // that the node holds
  std::size_t in_flight_ = 0;  // requests at the node or in retries_
  std::size_t in_flight_bytes_ = 0;
  std::list<Retry> retries_;  // an empty deque would take half a kilobyte
  std::string backlog_;       // messages, each behind its size (u32)
  Charge backlog_charge_;
  Status refusal_;  // ends the stream after the last answer
  bool half_closed_ = false;
  bool finished_ = false;
};

}  // namespace coppice::api
