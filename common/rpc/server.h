#pragma once

#include <array>
#include <climits>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "common/base/account.h"
#include "common/base/shared_bytes.h"
#include "common/base/status.h"
#include "common/base/time.h"
#include "common/io/activity.h"
#include "common/io/loop.h"
#include "common/io/net/address.h"
#include "common/io/newcomer_work.h"
#include "common/io/stream.h"
#include "common/rpc/connection_options.h"
#include "common/rpc/connection_state.h"
#include "common/rpc/http/access.h"
#include "common/rpc/loop_choice.h"
#include "common/rpc/metadata_keys.h"

namespace coppice::rpc {

class CallObserver;
class ConnectionCensus;
class Transcoder;

// Metadata holds the headers of a call that a handler may want; others are accepted and dropped.
// Views live as long as the call.
struct Metadata {
  // By place in ServerOptions::keys. The values of a repeated header are joined by commas.
  std::array<std::string_view, MetadataKeys::kMax> values{};
  std::string_view token{};        // token, or authorization
  std::string_view unknown_key{};  // the name of another header with those keys' prefix, if any
  bool flag = false;               // MetadataKeys::flag is "true"
  bool any_key = false;            // one of the names or an unknown key came, even without a value
  // Every call has a Metadata, so this view is split to keep its size in the padding above.
  std::uint8_t traceparent_size = 0;
  const char* traceparent_data = nullptr;

  std::string_view traceparent() const { return {traceparent_data, traceparent_size}; }
  void SetTraceparent(std::string_view value) {
    traceparent_size = static_cast<std::uint8_t>(value.substr(0, UINT8_MAX).size());
    traceparent_data = value.data();
  }
};

// Names a call for as long as its connection lives, and after: a late answer finds nothing.
struct CallId {
  std::uint32_t slot = 0;
  std::uint32_t generation = 0;
  bool operator==(const CallId&) const = default;
};

class Call;

// What a method does. All methods run on the connection's loop.
class CallHandler {
 public:
  virtual ~CallHandler() = default;
  virtual void OnStart(Call& /*call*/) {}  // headers are here (streaming methods)
  // A whole message; the view lives until the method returns, for a unary call until OnDone.
  virtual void OnMessage(Call& call, std::string_view message) = 0;
  virtual void OnHalfClose(Call& /*call*/) {}  // the client sends no more (streaming methods)
  // Call::unsent_bytes() fell below Call::kLowWater after having been above it.
  virtual void OnDrained(Call& /*call*/) {}
  // The server drains (Server::Drain), and waits for this call: one that has no end of its own is
  // to be finished. Also right after OnStart, for a call that a client began before it knew.
  virtual void OnShutdown(Call& /*call*/) {}
  // The call is failing between BeginParts and the last part. Returns the missing bytes if they are
  // in memory. Called from within Call::Finish.
  virtual SharedBytes RestOfMessage(Call& /*call*/) { return {}; }
  // The call is over: finished, canceled by the client, timed out, or its connection is gone. The
  // last use of `call`.
  virtual void OnDone(Call& /*call*/) {}
};

// A call in progress on the server. Owned by its connection. Thread: its loop.
class Call {
 public:
  static constexpr std::size_t kLowWater = 64U << 10;
  static constexpr std::size_t kHighWater = 256U << 10;

  virtual ~Call() = default;
  virtual CallId id() const = 0;
  virtual const Metadata& metadata() const = 0;
  virtual Time deadline() const = 0;  // kNever if the client gave none
  virtual int listener() const = 0;   // the tag of the address that the client came in by
  virtual Time opened_at() const { return kNever; }  // when its headers came; kNever: unknown
  virtual io::Origin origin() const { return {}; }
  // Shared by the connection's calls. Null if it is gone, or carries no other call.
  virtual ConnectionState* connection_state() { return nullptr; }
  // The common name of a gRPC client's verified certificate, if that may name a user; else empty.
  // The view lives as long as the call.
  virtual std::string_view common_name() const { return {}; }

  // Sends the response headers with this metadata, whose names are as for Finish. Call it only
  // right before the first message. A plain HTTP client does not get the metadata.
  virtual void SendHeaders(
      std::span<const std::pair<std::string_view, std::string_view>> /*metadata*/) {}
  // Queues one message: `pieces` are copied in order behind one length prefix.
  virtual void Write(std::span<const std::string_view> pieces) = 0;
  // A message in parts, for an answer whose length is known before its bytes: `total` bytes follow
  // by AppendPart, paced by unsent_bytes() and OnDrained.
  virtual void BeginParts(std::size_t total) = 0;
  virtual void AppendPart(std::string_view part) = 0;
  // As AppendPart, but may keep the buffer instead of copying it.
  virtual void AdoptPart(std::string&& part) { AppendPart(part); }
  // As AppendPart, by reference. The part counts as unsent, but is not charged to the budget again.
  virtual void AppendShared(const SharedBytes& part) { AppendPart(part.view()); }
  // Ends the call. `trailers` are names and values. A name is in lower case and is not copied, so
  // it must be a literal. Queued messages precede the status, also an error. OnDone follows, not
  // from within. Later writes and Finish are ignored.
  virtual void Finish(
      const Status& status,
      std::span<const std::pair<std::string_view, std::string_view>> trailers = {}) = 0;
  // At least kHighWater, too, while the client's other calls hold all that it may: OnDrained comes
  // when that is over.
  virtual std::size_t unsent_bytes() const = 0;

  // Flow control for a stream of requests: false stops the client from sending, true lets it go on.
  // Messages in transit still arrive, and a call without flow control ignores this, so the handler
  // must also limit what it queues. Never calls the handler from within.
  virtual void SetReading(bool /*reading*/) {}

  // Counts `bytes` that the handler keeps for the client against what the client may hold.
  virtual Charge Hold(std::size_t /*bytes*/) { return {}; }
  // Asked by a unary method that has its answer and could make it again. True: the connection or
  // the process has no room for `bytes` more. The answer is to be dropped, and OnMessage comes
  // again once there is room. False: the room is kept for it. A `shared` answer is in memory
  // anyway.
  virtual bool Postpone(std::size_t /*bytes*/, bool /*shared*/ = false) { return false; }
  // Whether there is memory for the request to wait for a rate limit, or for its refusal by one.
  virtual bool MayDelay(bool /*refused*/) const { return true; }
  // That wait begins: the request gives up the memory that other clients' requests queue for.
  virtual void OnDelayed() {}
  // What has reached the client over the whole connection, plus any constant. Makes a system call.
  virtual std::uint64_t delivered_bytes() const { return 0; }
  // In OnDone: a flag that outlives the call, and becomes true once the connection has ended or its
  // end has arrived behind the cancellation. Null means never. Makes a system call.
  virtual std::shared_ptr<const bool> ConnectionClosed() const { return nullptr; }
  // Whether the client cannot be told of a failure in the middle of a message (PeerKind).
  virtual bool NeedsWholeMessages() const { return false; }
  // After Finish with an error: frees the queued messages, even if that truncates one.
  virtual void DropBacklog() {}
  // Ends the call and frees its unsent bytes, even after Finish. OnDone may come from within.
  virtual void Evict(const Status& status) { Finish(status); }

  void* context = nullptr;  // the handler's own; freed by it in OnDone
};

struct MethodSpec {
  std::string path;  // "/etcdserverpb.KV/Range"
  bool client_streams = false;
  bool server_streams = false;
  CallHandler* handler = nullptr;    // outlives the server; null: Unimplemented
  CallObserver* observer = nullptr;  // outlives the server; null: calls are not counted
  bool blocks = false;               // a call may wait for other clients, as Lock does
  bool keeps_alive = false;  // a connection with such a call open has io::Priority::kKeepAlive
  bool cleans_up = false;    // a call may release something, so it runs even if its client has left

  bool long_lived() const { return client_streams || server_streams || blocks; }
};

struct HttpResponse {
  int status = 200;
  std::string content_type = "text/plain";
  std::string body;
};
// GET of a plain HTTP/1.1 client on the same port (/version, /health, ...). `path` has no query.
using HttpHandler = std::function<HttpResponse(std::string_view path, std::string_view query)>;

// What a message may have beyond the largest write that is accepted, as etcd's grpcOverheadBytes.
constexpr std::size_t kMessageSlack = 512U << 10;

// How long calls and responses may take to finish at shutdown: etcd's default request timeout.
constexpr Micros kShutdownGrace = 7 * kSecond;

struct ServerOptions {
  std::size_t message_bytes_max = (3U << 19) + kMessageSlack;  // of etcd's default limit
  std::size_t header_list_bytes_max = 16U << 10;
  // Per connection, in addition to long-lived calls, which may use most of `client_bytes_max`.
  std::uint32_t streams_max = 10'000;
  // What all clients may make the process hold; outlives the server and every Charge. Null: only
  // the next one counts.
  Budget* memory = nullptr;
  // What one connection may make the process hold: requests, their headers, answers not taken. Less
  // as `memory` fills (Share). Beyond it calls wait for their turn; half of it further, they are
  // refused with ResourceExhausted.
  std::size_t client_bytes_max = 64U << 20;
  // How long a client has to send a request whole, and may take nothing of an answer.
  Micros patience = 30 * kSecond;
  // For POSTs of plain HTTP clients; outlives the server. Null: they are refused.
  Transcoder* transcoder = nullptr;
  // If unset, Host and Origin are not checked, and no CORS headers are sent.
  std::optional<HttpAccess> http_access = std::nullopt;
  // While this returns true, the gateway refuses clients whose certificate names a user.
  std::function<bool()> auth_enabled = nullptr;
  // Limits how many calls a connection may cancel within their first second, before any response.
  std::uint64_t reset_burst = 20'000;
  std::uint64_t reset_per_second = 2'000;
  ConnectionOptions connection = {};
  // Both are required if `connection.age_max` is set. A node that is not healthy retires nothing:
  // if the whole cluster is in trouble, a load balancer would refuse the new connections.
  std::shared_ptr<ConnectionCensus> census = nullptr;
  std::function<bool()> healthy = nullptr;
  // Runs the TLS handshakes; outlives the server. Null: they run on the loop.
  io::NewcomerWork* handshakes = nullptr;
  // The server has few clients, such as health probes, which an overloaded loop serves early.
  bool urgent = false;
  MetadataKeys keys = {};
  // Listeners with this tag or a higher one serve plain HTTP requests, but no gRPC calls.
  int first_http_only_listener = INT_MAX;
};

// gRPC over HTTP/2 (https://github.com/grpc/grpc/blob/master/doc/PROTOCOL-HTTP2.md) on one loop:
// each loop has its own Server; an Acceptor hands it streams.
// Thread: the loop's.
class Server {
 public:
  Server(io::Loop& loop, const ServerOptions& options, std::vector<MethodSpec> methods,
         HttpHandler http);
  ~Server();

  // Takes a connection that came in by `listener`. The first bytes choose the protocol: HTTP/2's
  // preface, an HTTP/1.1 request line; a TLS ClientHello (0x16) that no filter took is answered by
  // closing with a log line.
  void Adopt(io::Stream stream, int listener);
  Call* Find(CallId id);            // null if that call is over
  std::size_t connections() const;  // any thread
  std::size_t calls() const;
  // Ends, in order (GOAWAY), up to `count` connections that have no call: those first that have had
  // none for the longest. A client that is alive connects again when it has something to ask.
  void CloseIdle(std::size_t count);
  // Asks every second active connection to reconnect. Calls that are under way go on.
  void Shed();
  // GOAWAY to every connection; `done` runs when the last response is delivered or `grace` passed.
  void Drain(Micros grace, std::function<void()> done);

 private:
  friend class Acceptor;
  // Counts a connection that is on its way here, so that the next one goes elsewhere. Any thread.
  void Expect();
  void AdoptExpected(io::Stream stream, int listener, const io::Origin& origin);
  // From now on, measures once a second how busy the loop is. Any thread.
  void MeasureLoad();
  LoopLoad load() const;  // any thread
  bool urgent() const;    // any thread

  class Impl;
  std::unique_ptr<Impl> impl_;
};

// Listens and gives each connection to the loop with the fewest connections, or fills the loops. Of
// at most `connections_max`: when nearly all are taken, idle ones are ended to make room; when all
// are in use, a new one is closed at once, so that its client tries another address. Both are
// logged.
class Acceptor {
 public:
  struct Options {
    int listener = 0;  // a tag of the owner's choice, for Call::listener()
    io::MakeStreamFilter filter = nullptr;
    // If set, a connection that begins with a TLS handshake gets this filter instead.
    io::MakeStreamFilter filter_if_tls = nullptr;
    io::ListenOptions sockets = {};
    // If set, each connection must come from a trusted peer and begin with a PROXY protocol header.
    std::function<bool(const io::Origin& peer)> trusts_balancer = nullptr;
    // Admits any peer instead, and skips the header if a trusted one sends it.
    bool header_optional = false;
  };

  // `loop` is where accepting happens; `servers[i]` runs on `loops[i]`.
  Acceptor(io::Loop& loop, std::vector<std::pair<io::Loop*, Server*>> servers,
           std::size_t connections_max = SIZE_MAX);
  ~Acceptor();
  // "127.0.0.1", 2379 -> the port bound (0 asks for a free one). An address in use, or one this
  // machine does not have: an error that names it. `filter` is called on the loops of the servers.
  StatusOr<std::uint16_t> Listen(const std::string& host, std::uint16_t port, int listener,
                                 io::MakeStreamFilter filter = nullptr);
  StatusOr<std::uint16_t> Listen(const io::HostPort& address, const Options& options);
  // Fills the loops in turn with up to `connections` each, and sheds connections from a saturated
  // loop (loop_choice.h). Called once, before Listen.
  void FillLoops(std::size_t connections);
  void Close();

 private:
  class Impl;
  std::unique_ptr<Impl> impl_;
};

}  // namespace coppice::rpc
