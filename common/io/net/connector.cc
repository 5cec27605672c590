#include "common/io/net/connector.h"

#include <sys/socket.h>

#include <algorithm>
#include <boost/asio/generic/stream_protocol.hpp>
#include <boost/asio/ip/tcp.hpp>
#include <boost/asio/local/stream_protocol.hpp>
#include <cerrno>
#include <cstring>
#include <deque>
#include <utility>

namespace coppice::io {
namespace {

using AnyProtocol = boost::asio::generic::stream_protocol;

// The head start halves with each attempt, so that a learner, which gives an upstream one second,
// gets past many dead addresses.
constexpr Micros kHeadStartFirst = 250 * kMillisecond;
constexpr Micros kHeadStartMin = 10 * kMillisecond;
// A process that refuses is probably restarting, and a silent address must not delay the next dial
// for long. This leaves time for one retransmitted SYN.
constexpr Micros kWaitAfterRefusal = 2 * kSecond;

int PendingErrorOf(int socket) {
  int error = 0;
  socklen_t size = sizeof error;
  return ::getsockopt(socket, SOL_SOCKET, SO_ERROR, &error, &size) == 0 ? error : errno;
}

}  // namespace

class Connector::Race : public std::enable_shared_from_this<Race> {
 public:
  Race(Loop& loop, Events events) : loop_(loop), events_(std::move(events)) {}

  void Start(Resolver& resolver, const Destination& destination, Micros timeout) {
    rotation_ = destination.rotation;
    for (const HostPort& address : destination.addresses) {
      const bool pinned = hosts_.empty() && !destination.ip.empty();
      AddHost(resolver, address, pinned ? destination.ip : address.host);
    }
    const bool hopeless = attempts_.empty() && !Resolving();
    ExpireWithin(hopeless ? 0 : timeout);
    if (!hopeless) Advance();
  }

  void Stop() {
    stopped_ = true;
    loop_.Cancel(head_start_timer_);
    loop_.Cancel(deadline_timer_);
    for (Host& host : hosts_) host.lookup.reset();
    for (Attempt& attempt : attempts_) attempt.socket.reset();
  }

  void Reject() {
    --handshakes_;
    may_be_alive_ = true;
    Advance();
  }

 private:
  struct Host {
    HostPort address;
    std::unique_ptr<Resolver::Request> lookup = nullptr;
    std::string cause = "the handshake failed";
  };
  struct Connecting {
    Connecting(AsioContext& context, int descriptor)
        : stream(descriptor), waits(context, descriptor) {}
    Stream stream;
    DescriptorWaits waits;
  };
  struct Attempt {
    Host* host;
    AnyProtocol::endpoint endpoint;
    std::unique_ptr<Connecting> socket = nullptr;  // while it connects
  };

  void AddHost(Resolver& resolver, const HostPort& address, const std::string& ip_or_name) {
    Host& host = hosts_.emplace_back(Host{address});
    const std::string path(SocketPathOf(address.host));
    boost::system::error_code is_name;
    const auto literal = boost::asio::ip::make_address(ip_or_name, is_name);
    if (path.size() > kSocketPathBytesMax) {
      host.cause = "the socket path is too long";
    } else if (!path.empty()) {
      attempts_.push_back({&host, boost::asio::local::stream_protocol::endpoint(path)});
    } else if (!is_name) {
      attempts_.push_back({&host, boost::asio::ip::tcp::endpoint(literal, address.port)});
    } else {
      host.lookup = resolver.Resolve(
          loop_, address.host,
          [self = shared_from_this(), &host](const Resolved& ips) { self->OnResolved(host, ips); });
    }
  }

  void OnResolved(Host& host, const Resolved& ips) {
    host.lookup.reset();
    if (ips.ok()) {
      const std::size_t count = std::min(ips->size(), kAddressesPerHostMax);
      for (std::size_t i = 0; i < count; ++i) {
        const boost::asio::ip::address& ip = (*ips)[(rotation_ + i) % count];
        attempts_.push_back({&host, boost::asio::ip::tcp::endpoint(ip, host.address.port)});
      }
    } else {
      host.cause = MessageOf(ips.status());
      may_be_alive_ = true;
    }
    if (head_start_timer_ == 0) Advance();
  }

  bool Resolving() const {
    return std::any_of(hosts_.begin(), hosts_.end(),
                       [](const Host& host) { return host.lookup != nullptr; });
  }

  // Begins the next attempt, or reports the failure if there is nothing to wait for.
  void Advance() {
    loop_.Cancel(std::exchange(head_start_timer_, 0));
    if (!stopped_ && begun_ < attempts_.size()) return Begin(attempts_[begun_++]);
    const bool connecting = std::any_of(attempts_.begin(), attempts_.end(),
                                        [](const Attempt& each) { return each.socket != nullptr; });
    if (connecting || Resolving() || handshakes_ > 0) return;
    Stop();
    Failure failure{"", refused_ && !may_be_alive_};
    for (const Host& host : hosts_) {
      if (!failure.causes.empty()) failure.causes += "; ";
      failure.causes += host.address.ToString() + ": " + host.cause;
    }
    events_.on_failed(failure);
  }

  void Begin(Attempt& attempt) {
    const auto self = shared_from_this();
    const sockaddr* const address = attempt.endpoint.data();
    const int socket = ::socket(address->sa_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    const auto size = static_cast<socklen_t>(attempt.endpoint.size());
    const int error = socket >= 0 && ::connect(socket, address, size) == 0 ? 0 : errno;
    attempt.socket = std::make_unique<Connecting>(loop_.context(), socket);
    auto finish = [self, &attempt, socket, error] {
      self->OnConnect(attempt, error == EINPROGRESS ? PendingErrorOf(socket) : error);
    };
    if (error == EINPROGRESS) {
      attempt.socket->waits.AwaitWritable(std::move(finish));
    } else {
      attempt.socket->waits.AwaitReadable(std::move(finish), /*ready=*/true);
    }
    head_start_timer_ = loop_.RunAt(loop_.Refresh() + head_start_, [self] { self->Advance(); });
    head_start_ = std::max(head_start_ / 2, kHeadStartMin);
  }

  void OnConnect(Attempt& attempt, int error) {
    Stream stream = std::move(attempt.socket->stream);
    attempt.socket.reset();
    if (error == 0) {
      ++handshakes_;
      return events_.on_connected(std::move(stream), attempt.host->address);
    }
    attempt.host->cause = std::strerror(error);
    if (error == ECONNREFUSED || error == ENOENT) {
      refused_ = true;
      ExpireWithin(kWaitAfterRefusal);
    }
    Advance();
  }

  void ExpireWithin(Micros timeout) {
    deadline_ = std::min(deadline_, loop_.Refresh() + timeout);
    loop_.Cancel(deadline_timer_);
    deadline_timer_ = loop_.RunAt(deadline_, [self = shared_from_this()] { self->Expire(); });
  }

  void Expire() {
    may_be_alive_ = true;
    for (Host& host : hosts_) {
      if (host.lookup != nullptr) host.cause = "the DNS look-up timed out";
    }
    for (std::size_t i = 0; i < attempts_.size(); ++i) {
      const bool pending = i >= begun_ || attempts_[i].socket != nullptr;
      if (pending) attempts_[i].host->cause = "Connection timed out";
    }
    Stop();
    Advance();
  }

  Loop& loop_;
  const Events events_;
  // Deques, because callbacks refer to the elements.
  std::deque<Host> hosts_;
  std::deque<Attempt> attempts_;
  std::size_t rotation_ = 0;
  std::size_t begun_ = 0;  // attempts
  int handshakes_ = 0;     // streams that the owner has not rejected
  bool stopped_ = false;
  bool refused_ = false;
  bool may_be_alive_ = false;  // some address did not fail conclusively
  Micros head_start_ = kHeadStartFirst;
  Time deadline_ = kNever;
  Loop::TimerId head_start_timer_ = 0;
  Loop::TimerId deadline_timer_ = 0;
};

Connector::Connector(Loop& loop, Resolver& resolver, const Destination& destination, Micros timeout,
                     Events events)
    : race_(std::make_shared<Race>(loop, std::move(events))) {
  race_->Start(resolver, destination, timeout);
}

Connector::Connector(Loop& loop, Resolver& resolver, const std::vector<HostPort>& addresses,
                     Micros timeout, Events events)
    : Connector(loop, resolver, Destination{addresses}, timeout, std::move(events)) {}

Connector::~Connector() {
  race_->Stop();
}

void Connector::Reject() {
  race_->shared_from_this()->Reject();  // the owner may destroy this connector meanwhile
}

}  // namespace coppice::io
