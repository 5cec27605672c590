#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/status.h"
#include "common/base/time.h"
#include "common/io/net/address.h"
#include "common/io/stream_filter.h"
#include "common/io/transport/frame.h"
#include "common/io/transport/hello.h"

namespace coppice::io {

class PeerGate;

// One open connection to another process. What is sent in a turn leaves in one write at the turn's
// end. Pings are the transport's own: no handler hears of them, and none sends one. Thread: its
// loop's.
class Connection {
 public:
  virtual ~Connection() = default;
  virtual const Hello& peer() const = 0;
  // Begins a frame and returns the buffer: append exactly `payload_size` bytes to it before the
  // next call of any method.
  virtual std::string& BeginFrame(const Frame& frame, std::size_t payload_size) = 0;
  void Send(const Frame& frame) { BeginFrame(frame, frame.payload.size()).append(frame.payload); }
  void Send(FrameType type, std::string_view payload) {  // a frame that belongs to no stream
    Send({.type = type, .stream = {}, .payload = payload});
  }
  // Sends a frame whose `payload_size` bytes `encode` appends. That may happen later, on another
  // thread, so `encode` must own what it reads.
  using Encode = std::function<void(std::string& out)>;
  virtual void SendEncoded(const Frame& frame, std::size_t payload_size, Encode&& encode) {
    encode(BeginFrame(frame, payload_size));
  }
  virtual std::size_t unsent_bytes() const = 0;
  // Also counts the bytes that the peer's kernel has not acknowledged, except during a write by the
  // SendStage.
  virtual std::size_t undelivered_bytes() const { return unsent_bytes(); }
  // Sends what is queued as far as the socket takes it at once, then closes. OnClosed follows.
  virtual void Close(const Status& reason) = 0;
  virtual std::uint64_t id() const = 0;  // unique in the process
  // This machine's address on the connection's way; empty if unknown.
  virtual std::string local_host() const { return {}; }
  // The network's share of a round trip; 0 if unknown.
  virtual Micros round_trip() { return 0; }
};

// Who hears of a connection. Outlives it.
class ConnectionHandler {
 public:
  virtual ~ConnectionHandler() = default;
  virtual void OnOpen(Connection& connection) = 0;
  // The frame's views live until the method returns.
  virtual void OnFrame(Connection& connection, const Frame& frame) = 0;
  // Bytes have arrived that do not complete a frame. On a narrow link, they are the only sign that
  // the peer is alive.
  virtual void OnPartialFrame(Connection& /*connection*/) {}
  // unsent_bytes() fell below 256 KiB after having reached it.
  virtual void OnWritable(Connection& /*connection*/) {}
  // The last use of `connection`.
  virtual void OnClosed(Connection& connection, const Status& reason) = 0;
};

// How a dial ended when it did not end in OnOpen.
struct DialFailure {
  Status status;
  bool refused = false;  // the host is there and nobody listens: the process is gone
};

// SendStage is a worker thread for a transport's large writes (ADR 0058).
struct SendStage {
  // Runs `work` there, and then `done` on the transport's loop. Null: the loop does all writes.
  std::function<void(std::function<void()> work, std::function<void()> done)> run = nullptr;
  std::size_t bytes_min = 32U << 10;  // at least 1
};

struct TransportOptions {
  Hello hello;              // connection_class, nonce and proof are filled in for each connection
  std::string peer_secret;  // empty: none
  std::string second_peer_secret = {};  // also accepted; only together with peer_secret
  bool peer_secret_optional = false;    // peers that have no secret are admitted
  MakeStreamFilter filter = nullptr;    // TLS, of each connection over TCP; null: none has one
  bool accepts_plain = false;  // an incoming connection gets the filter only if it begins with TLS
  bool dials_plain = false;    // outgoing connections do not get the filter
  bool peers_are_certified = false;  // the filter admits only nodes of the cluster
  // A ping leaves where nothing else did for so long; a peer that is silent five times as long is
  // given up. Only over TCP.
  Micros liveness_tick = kSecond;
  ListenOptions listen = {};
  std::shared_ptr<PeerGate> gate = nullptr;  // null: authentication refuses no peer
  SendStage send_stage = {};
  // Overrides hello.replaced_cluster, which a node may learn after its start. Any thread.
  std::function<std::uint64_t()> replaced_cluster = nullptr;
};

// Who takes an accepted connection; null refuses it.
using Accept = std::function<ConnectionHandler*(const Hello& peer)>;

// Connections between Coppice's processes. Asio's TCP, or memory under the simulator.
// Thread: its loop's.
class Transport {
 public:
  using OnFailure = std::function<void(const DialFailure&)>;
  virtual ~Transport() = default;
  // Either handler.OnOpen follows, or `on_failure`; never both, never from within.
  virtual void Dial(const std::string& host, std::uint16_t port, ConnectionClass connection_class,
                    ConnectionHandler& handler, OnFailure on_failure) = 0;
  // The same for a node with several addresses: the first to complete the handshake is used.
  // Simulated networks dial the first address only.
  virtual void DialAny(const Destination& destination, ConnectionClass connection_class,
                       ConnectionHandler& handler, OnFailure on_failure) {
    const HostPort& first = destination.addresses.front();
    Dial(first.host, first.port, connection_class, handler, std::move(on_failure));
  }

  // Destroying a look-up cancels it, also from within its callback.
  class Lookup {
   public:
    virtual ~Lookup() = default;
  };
  using OnResolved = std::function<void(const StatusOr<std::vector<std::string>>& ips)>;
  // Finds the IP addresses that a dial of `host` would try, for Destination::ip. Calls `done` once,
  // never from within. Returns null instead if `host` is not a name, or the network is simulated.
  [[nodiscard]] virtual std::unique_ptr<Lookup> Resolve(const std::string& /*host*/,
                                                        const OnResolved& /*done*/) {
    return nullptr;
  }
};

// A process's peer addresses: accepts, and gives each connection to one of the process's
// transports. Thread: its loop's.
class Listener {
 public:
  // Which transport takes a connection, by the dialer's Hello; null refuses it.
  using Choose = std::function<Transport*(const Hello& peer)>;
  virtual ~Listener() = default;
  // Returns the port bound; an address in use or not of this machine is an error that names it.
  virtual StatusOr<std::uint16_t> Listen(const std::string& host, std::uint16_t port) = 0;
  virtual void Close() = 0;
};

}  // namespace coppice::io
