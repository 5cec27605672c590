#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "common/base/status.h"
#include "common/base/time.h"
#include "common/io/loop.h"
#include "common/io/stream.h"

namespace coppice::rpc {

using Header = std::pair<std::string, std::string>;

// ClientPool holds the memory and the deadlines of connections. One pool takes about 50 KiB and
// four memory mappings, so thousands of connections should share it. Thread: its loop's.
struct ClientPool;
std::shared_ptr<ClientPool> MakeClientPool(io::Loop& loop);

// One HTTP/2 connection to a gRPC server, light enough for a load generator: no locks, no per-call
// allocation once warm. Thread: its loop's.
class ClientConnection {
 public:
  // Who hears of a call. Outlives it.
  class Observer {
   public:
    virtual ~Observer() = default;
    virtual void OnMessage(std::uint64_t tag, std::string_view message) = 0;
    virtual void OnTrailer(std::uint64_t /*tag*/, std::string_view /*name*/,
                           std::string_view /*value*/) {}
    // The call is over: grpc-status and grpc-message, or Unavailable if the connection was lost.
    virtual void OnFinish(std::uint64_t tag, const Status& status) = 0;
  };
  using CallHandle = std::int32_t;  // the stream id; -1 if the call could not be started

  // Without a pool, the connection makes its own.
  explicit ClientConnection(io::Loop& loop, std::shared_ptr<ClientPool> pool = nullptr);
  ~ClientConnection();

  // Limits the TCP and TLS handshakes of a later Connect. The default is 10 s.
  void SetConnectTimeout(Micros timeout);

  // `on_state` is called with OK once connected and the filter's handshake is over, and with the
  // reason whenever the connection is lost or could not be made. There is no reconnecting: make
  // another.
  void Connect(const std::string& host, std::uint16_t port,
               std::function<void(const Status&)> on_state,
               const io::MakeStreamFilter& filter = nullptr);
  // The same with a connection that was made elsewhere; `name` is the server's, "host:port".
  void Adopt(io::Stream stream, const std::string& name,
             std::function<void(const Status&)> on_state);
  bool connected() const;
  // Sets the flow-control window of each stream, which is 1 MiB by default.
  void SetWindow(std::int32_t bytes);
  // Lets small messages overtake large ones, which also leave some of the server's connection
  // window unused. Otherwise calls are sent in order, and a large one can hold up the rest for many
  // round trips.
  void PreferSmallMessages();
  // The status of a call that the server has certainly not processed.
  static Status Refused();

  // A set of request headers prepared once: path, content type, metadata.
  using Template = std::uint32_t;
  Template Prepare(std::string_view path, std::span<const Header> metadata, Micros timeout = 0);

  // Gives ":path", or a header of the prepared metadata, another value for the calls that follow.
  // One that is to change is set before the template's first call, too.
  void Set(Template headers, std::string_view name, std::string_view value);

  // Sends one message and half-closes. The bytes are copied.
  CallHandle Unary(Template headers, std::string_view message, std::uint64_t tag,
                   Observer& observer);
  // Opens a stream; Send and HalfClose follow.
  CallHandle Stream(Template headers, std::uint64_t tag, Observer& observer);
  void Send(CallHandle call, std::string_view message);
  void HalfClose(CallHandle call);
  void Cancel(CallHandle call);
  // Stops granting the server flow-control credit on this stream (a slow reader), and resumes.
  void PauseReading(CallHandle call, bool paused);

 private:
  class Impl;
  std::unique_ptr<Impl> impl_;
};

}  // namespace coppice::rpc
