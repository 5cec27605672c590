#include "common/io/transport/asio_transport.h"

#include <fmt/format.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <optional>
#include <utility>

#include "common/base/log.h"
#include "common/io/net/connector.h"

namespace coppice::io {
namespace {

constexpr Micros kDialTimeout = 5 * kSecond;
constexpr Micros kHelloTimeout = 5 * kSecond;
// Connections whose Hello is awaited. It comes at once from those who mean it, so the oldest of
// many is a stranger's.
constexpr std::size_t kGreetingMax = 256;
constexpr int kAcceptedAtOnceMax = 64;
// So many connections share one wake-up for their pings. More would hold up the loop.
constexpr std::size_t kAlignedMax = 64;
constexpr Micros kSayEvery = 10 * kSecond;

// TimedLookup gives a request to the resolver the deadline of a dial.
class TimedLookup final : public Transport::Lookup {
 public:
  TimedLookup(Loop& loop, Resolver& resolver, const std::string& name, Transport::OnResolved done)
      : loop_(loop),
        done_(std::move(done)),
        request_(resolver.Resolve(loop, name, [this](const Resolved& ips) { Finish(ips); })),
        timer_(loop.RunAt(loop.Refresh() + kDialTimeout, [this] {
          timer_ = 0;
          Finish(MakeStatus(StatusCode::kUnavailable, "the DNS look-up timed out"));
        })) {}
  ~TimedLookup() override { loop_.Cancel(timer_); }

 private:
  void Finish(const Resolved& resolved) {
    loop_.Cancel(std::exchange(timer_, 0));
    request_.reset();
    const Transport::OnResolved done = std::move(done_);
    if (!resolved.ok()) return done(resolved.status());
    std::vector<std::string> ips;
    for (const boost::asio::ip::address& ip : *resolved) {
      if (ips.size() < Connector::kAddressesPerHostMax) ips.push_back(ip.to_string());
    }
    done(ips);
  }

  Loop& loop_;
  Transport::OnResolved done_;
  std::unique_ptr<Resolver::Request> request_;
  Loop::TimerId timer_;
};

void CloseIfSilent(Loop& loop, const std::weak_ptr<AsioConnection>& greeting) {
  loop.RunAt(loop.now() + kHelloTimeout, [&loop, greeting] {
    const auto silent = greeting.lock();
    if (silent == nullptr) return;
    if (silent->HasUnreadInput()) return CloseIfSilent(loop, greeting);
    silent->Close(MakeStatus(StatusCode::kUnavailable, "no Hello within 5 s"));
  });
}

}  // namespace

struct AsioTransport::Dialing {
  explicit Dialing(Loop& owner) : loop(owner) {}
  ~Dialing() {
    for (const Loop::TimerId timer : hello_timers) loop.Cancel(timer);
  }
  void AwaitHello(const std::weak_ptr<AsioConnection>& weak) {
    hello_timers.push_back(loop.RunAt(loop.Refresh() + kHelloTimeout, [this, weak] {
      const auto late = weak.lock();
      if (late == nullptr) return;
      if (late->HasUnreadInput()) return AwaitHello(weak);
      late->Close(MakeStatus(StatusCode::kUnavailable, "the peer did not answer the Hello in 5 s"));
    }));
  }

  Loop& loop;
  std::uint64_t node_id = 0;  // 0: any node will do
  ConnectionClass connection_class{};
  ConnectionHandler* handler = nullptr;
  OnFailure on_failure;
  std::optional<Connector> connector;
  std::vector<std::weak_ptr<AsioConnection>> handshakes;
  std::vector<Loop::TimerId> hello_timers;
  Status rejection;  // of the first handshake that failed: it says more than a failed connect
};

AsioTransport::AsioTransport(Loop& loop, TransportOptions options, Accept accept,
                             Resolver& resolver)
    : loop_(loop), options_(std::move(options)), accept_(std::move(accept)), resolver_(resolver) {}

AsioTransport::~AsioTransport() = default;

std::shared_ptr<AsioConnection> AsioTransport::Make(Stream stream, AsioConnection::Events events) {
  auto connection =
      std::make_shared<AsioConnection>(loop_, std::move(stream), options_, std::move(events));
  connections_.emplace(connection->id(), connection);
  return connection;
}

void AsioTransport::Dial(const std::string& host, std::uint16_t port,
                         ConnectionClass connection_class, ConnectionHandler& handler,
                         OnFailure on_failure) {
  DialAny({.addresses = {HostPort{host, port}}}, connection_class, handler, std::move(on_failure));
}

void AsioTransport::DialAny(const Destination& destination, ConnectionClass connection_class,
                            ConnectionHandler& handler, OnFailure on_failure) {
  const std::uint64_t dial = ++last_dial_;
  Dialing& dialing = *(dials_[dial] = std::make_unique<Dialing>(loop_));
  if (destination.addresses.size() > 1) dialing.node_id = destination.node_id;
  dialing.connection_class = connection_class;
  dialing.handler = &handler;
  dialing.on_failure = std::move(on_failure);
  Connector::Events events;
  events.on_connected = [this, dial](Stream stream, const HostPort& address) {
    BeginHandshake(dial, std::move(stream), address);
  };
  events.on_failed = [this, dial](const Connector::Failure& failure) {
    const std::unique_ptr<Dialing> failed = std::move(dials_.extract(dial).mapped());
    failed->rejection.Update(
        MakeStatus(StatusCode::kUnavailable, "cannot reach " + failure.causes));
    failed->on_failure({failed->rejection, failure.refused});
  };
  dialing.connector.emplace(loop_, resolver_, destination, kDialTimeout, std::move(events));
}

std::unique_ptr<Transport::Lookup> AsioTransport::Resolve(const std::string& host,
                                                          const OnResolved& done) {
  boost::system::error_code is_name;
  boost::asio::ip::make_address(host, is_name);
  if (!is_name || !SocketPathOf(host).empty()) return nullptr;
  return std::make_unique<TimedLookup>(loop_, resolver_, host, done);
}

void AsioTransport::BeginHandshake(std::uint64_t dial, Stream stream, const HostPort& address) {
  AsioConnection::Events events;
  events.on_ready = [this, dial](AsioConnection& connection) { HandshakeDone(dial, connection); };
  events.on_end = [this, dial](AsioConnection& connection, const Status& reason, bool) {
    connections_.erase(connection.id());
    HandshakeFailed(dial, reason);
  };
  if (options_.filter && !options_.dials_plain) {
    stream.SetFilter(options_.filter(address.ServerName()));
  }
  const auto connection = Make(std::move(stream), std::move(events));
  Dialing& dialing = *dials_.at(dial);
  dialing.handshakes.push_back(connection);
  dialing.AwaitHello(connection);
  connection->BeginAsDialer(dialing.connection_class);
}

void AsioTransport::HandshakeDone(std::uint64_t dial, AsioConnection& connection) {
  const Dialing& dialing = *dials_.at(dial);
  if (dialing.node_id != 0 && connection.peer().node_id != dialing.node_id) {
    return connection.Close(MakeStatus(
        StatusCode::kUnavailable,
        fmt::format("node {:x} answers at one of its addresses", connection.peer().node_id)));
  }
  for (const auto& weak : dialing.handshakes) {
    const auto other = weak.lock();
    if (other == nullptr || other.get() == &connection) continue;
    other->Close(MakeStatus(StatusCode::kCancelled, "another address answered first"));
  }
  ConnectionHandler& handler = *dialing.handler;
  dials_.erase(dial);
  connection.Start(handler, connections_.size() <= kAlignedMax);
}

void AsioTransport::HandshakeFailed(std::uint64_t dial, const Status& reason) {
  const auto it = dials_.find(dial);
  if (it == dials_.end()) return;  // the dial has succeeded
  it->second->rejection.Update(reason);
  it->second->connector->Reject();
}

void AsioTransport::Adopt(Stream stream, const Hello& peer) {
  ConnectionHandler* handler = accept_ ? accept_(peer) : nullptr;
  if (handler == nullptr) return;
  AsioConnection::Events events;
  events.on_end = [this](AsioConnection& connection, const Status&, bool) {
    connections_.erase(connection.id());
  };
  const auto connection = Make(std::move(stream), std::move(events));
  connection->BeginAdopted(peer);
  connection->Start(*handler, connections_.size() <= kAlignedMax);
}

PeerListener::PeerListener(Loop& loop, TransportOptions options, Choose choose)
    : loop_(loop), options_(std::move(options)), choose_(std::move(choose)) {}

PeerListener::~PeerListener() {
  PeerListener::Close();
}

StatusOr<std::uint16_t> PeerListener::Listen(const std::string& host, std::uint16_t port) {
  COPPICE_ASSIGN_OR_RETURN(auto acceptor, ListenSocket::Open({host, port}, options_.listen));
  const std::uint16_t bound = acceptor->port();
  acceptors_.push_back(std::move(acceptor));
  AcceptNext(acceptors_.size() - 1);
  return bound;
}

void PeerListener::Close() {
  for (auto& acceptor : acceptors_) acceptor->Close();
  const auto greeting = greeting_;
  for (const auto& [id, connection] : greeting) {
    connection->Close(MakeStatus(StatusCode::kUnavailable, "this process is stopping"));
  }
}

void PeerListener::AcceptNext(std::size_t index) {
  acceptors_[index]->AwaitConnection(loop_.context(), Priority::kKeepAlive, [this, index] {
    for (int i = 0; i < kAcceptedAtOnceMax; ++i) {
      // The oldest waits for this loop, not for its peer. The others wait in the kernel meanwhile.
      if (greeting_.size() >= kGreetingMax && greeting_.begin()->second->HasUnreadInput()) break;
      const int descriptor = acceptors_[index]->Accept();
      if (descriptor >= 0) {
        Greet(Stream(descriptor));
        continue;
      }
      const int error = errno;
      if (error == EAGAIN || error == ECONNABORTED || error == EPROTO) break;
      // Out of descriptors, most likely: leave the backlog for a moment instead of spinning on it.
      if (loop_.now() >= say_at_) {
        say_at_ = loop_.now() + kSayEvery;
        COPPICE_LOG(kError, "cannot accept a peer connection: {}; tried again every 100 ms",
                    std::strerror(error));
      }
      loop_.RunAt(loop_.now() + 100 * kMillisecond, [this, index] { AcceptNext(index); });
      return;
    }
    AcceptNext(index);
  });
}

void PeerListener::Greet(Stream stream) {
  AsioConnection::Events events;
  events.on_ready = [this](AsioConnection& connection) { HandOver(connection); };
  events.on_end = [this](AsioConnection& connection, const Status&, bool) {
    greeting_.erase(connection.id());
  };
  if (options_.filter && !options_.accepts_plain) stream.SetFilter(options_.filter({}));
  auto connection =
      std::make_shared<AsioConnection>(loop_, std::move(stream), options_, std::move(events));
  if (greeting_.size() >= kGreetingMax) {
    const std::shared_ptr<AsioConnection> stranger = greeting_.begin()->second;
    stranger->Close(MakeStatus(StatusCode::kUnavailable, "too many wait to say Hello"));
  }
  greeting_.emplace(connection->id(), connection);
  CloseIfSilent(loop_, connection);
  connection->BeginAsAcceptor();
}

void PeerListener::HandOver(AsioConnection& connection) {
  auto* const target = static_cast<AsioTransport*>(choose_(connection.peer()));
  // Released outside of the connection's own reading.
  loop_.Post([this, target, self = connection.shared_from_this()] {
    greeting_.erase(self->id());
    if (target == nullptr) return self->Close(MakeStatus(StatusCode::kUnavailable, "refused"));
    Stream stream = self->Release();
    if (!stream.is_open()) return;
    target->loop().Post([target, stream = std::move(stream), peer = self->peer()]() mutable {
      target->Adopt(std::move(stream), peer);
    });
  });
}

}  // namespace coppice::io
