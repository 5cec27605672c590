#pragma once

#include <functional>
#include <map>
#include <memory>
#include <string>
#include <unordered_map>
#include <vector>

#include "common/io/listen.h"
#include "common/io/loop.h"
#include "common/io/net/resolver.h"
#include "common/io/stream.h"
#include "common/io/transport/asio_connection.h"
#include "common/io/transport/transport.h"

namespace coppice::io {

// A loop's connections with other processes over TCP or Unix domain sockets.
class AsioTransport final : public Transport {
 public:
  // `resolver` outlives it.
  AsioTransport(Loop& loop, TransportOptions options, Accept accept,
                Resolver& resolver = Resolver::System());
  ~AsioTransport() override;

  void Dial(const std::string& host, std::uint16_t port, ConnectionClass connection_class,
            ConnectionHandler& handler, OnFailure on_failure) override;
  void DialAny(const Destination& destination, ConnectionClass connection_class,
               ConnectionHandler& handler, OnFailure on_failure) override;
  std::unique_ptr<Lookup> Resolve(const std::string& host, const OnResolved& done) override;
  // A connection whose Hellos were exchanged on another loop (PeerListener).
  void Adopt(Stream stream, const Hello& peer);
  Loop& loop() { return loop_; }

 private:
  struct Dialing;
  std::shared_ptr<AsioConnection> Make(Stream stream, AsioConnection::Events events);
  void BeginHandshake(std::uint64_t dial, Stream stream, const HostPort& address);
  void HandshakeDone(std::uint64_t dial, AsioConnection& connection);
  void HandshakeFailed(std::uint64_t dial, const Status& reason);

  Loop& loop_;
  TransportOptions options_;
  Accept accept_;
  Resolver& resolver_;
  std::unordered_map<std::uint64_t, std::shared_ptr<AsioConnection>> connections_;
  std::unordered_map<std::uint64_t, std::unique_ptr<Dialing>> dials_;
  std::uint64_t last_dial_ = 0;
};

// Accepts on the peer port, exchanges Hellos, then gives each stream to the transport that `choose`
// names by its Hello: Raft and tail to the core's loop, requests to the io loops in turn.
// Thread: its loop's.
class PeerListener final : public Listener {
 public:
  // Every transport that `choose` names is an AsioTransport.
  PeerListener(Loop& loop, TransportOptions options, Choose choose);
  ~PeerListener() override;
  StatusOr<std::uint16_t> Listen(const std::string& host, std::uint16_t port) override;
  void Close() override;

 private:
  void AcceptNext(std::size_t index);
  void Greet(Stream stream);
  void HandOver(AsioConnection& connection);

  Loop& loop_;
  TransportOptions options_;
  Choose choose_;
  std::vector<std::unique_ptr<ListenSocket>> acceptors_;
  std::map<std::uint64_t, std::shared_ptr<AsioConnection>> greeting_;  // oldest first
  Time say_at_ = 0;  // that nobody can be accepted
};

}  // namespace coppice::io
