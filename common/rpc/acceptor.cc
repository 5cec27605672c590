#include <sys/socket.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstring>
#include <map>

#include "common/base/check.h"
#include "common/base/log.h"
#include "common/io/listen.h"
#include "common/rpc/proxy_header.h"
#include "common/rpc/server.h"

namespace coppice::rpc {
namespace {

constexpr int kAcceptsPerTurnMax = 64;
constexpr Micros kRetryAfter = 100 * kMillisecond;
constexpr Micros kSayEvery = 10 * kSecond;
// Of the connections that there may be: what is kept free by ending idle ones.
constexpr std::size_t kFreePart = 16;
constexpr char kTlsRecordHandshake = 0x16;
constexpr Micros kSniffTimeout = 20 * kSecond;
// Long enough for a whole load sample to follow the last change.
constexpr Micros kShedEvery = 2500 * kMillisecond;

}  // namespace

class Acceptor::Impl {
 public:
  Impl(io::Loop& loop, std::vector<std::pair<io::Loop*, Server*>> servers,
       std::size_t connections_max)
      : loop_(loop), servers_(std::move(servers)), connections_max_(connections_max) {
    COPPICE_CHECK(!servers_.empty());
  }
  ~Impl() { Close(); }

  StatusOr<std::uint16_t> Listen(const io::HostPort& address, const Options& options) {
    COPPICE_ASSIGN_OR_RETURN(auto socket, io::ListenSocket::Open(address, options.sockets));
    const std::uint16_t bound = socket->port();
    doors_.push_back(std::make_shared<Door>(Door{std::move(socket), options}));
    Wait(doors_.back());
    return bound;
  }

  void FillLoops(std::size_t connections) {
    if (servers_.size() == 1 || connections <= 1) return;
    fill_ = connections;
    for (const auto& [loop, server] : servers_) server->MeasureLoad();
    ShedRegularly();
  }

  void Close() {
    *open_ = false;
    for (const auto& door : doors_) door->socket->Close();
    while (!sniffing_.empty()) EndSniffing(sniffing_.begin()->first);
    doors_.clear();
  }

 private:
  // An address that is listened on.
  struct Door {
    std::unique_ptr<io::ListenSocket> socket;
    Options options;
  };
  // A connection whose PROXY protocol header is awaited, or the byte that shows if it uses TLS.
  struct Sniffing {
    std::uint64_t id;
    int descriptor;
    io::Stream stream;
    std::shared_ptr<Door> door;
    io::Loop::TimerId timer;
    io::Origin origin;
    bool awaits_header;
    std::string header = {};  // so far
  };

  // Accepting is cheap, and a client that the kernel's backlog refuses retries only after seconds.
  io::Priority priority() const {
    return servers_.front().second->urgent() ? io::Priority::kKeepAlive : io::Priority::kClient;
  }

  void Wait(const std::shared_ptr<Door>& door) {
    door->socket->AwaitConnection(loop_.context(), priority(), [this, door] { AcceptSome(door); });
  }

  void AcceptSome(const std::shared_ptr<Door>& door) {
    if (!door->socket->is_open()) return;
    loop_.Refresh();  // timeouts count from now, and the loop may have slept for long
    for (int i = 0; i < kAcceptsPerTurnMax; ++i) {
      const int fd = door->socket->Accept();
      if (fd >= 0) {
        Admit(fd, door);
        continue;
      }
      if (errno == EAGAIN || errno == EWOULDBLOCK) break;
      if (errno == EMFILE || errno == ENFILE || errno == ENOBUFS || errno == ENOMEM) {
        // The socket stays readable: waiting for it would spin until a descriptor is free.
        Say(say_no_accept_, [error = errno] {
          COPPICE_LOG(kWarn, "rpc: cannot accept: {}; tried again every 100 ms",
                      std::strerror(error));
        });
        loop_.RunAt(loop_.now() + kRetryAfter, [this, open = open_, door] {
          if (*open) AcceptSome(door);
        });
        return;
      }
    }
    Wait(door);
  }

  void Admit(int descriptor, const std::shared_ptr<Door>& door) {
    io::Stream stream(descriptor);
    const Options& options = door->options;
    const io::Origin peer = stream.origin();
    const bool proxied = options.trusts_balancer && options.trusts_balancer(peer);
    if (options.trusts_balancer && !proxied && !options.header_optional) {
      return LogClosed(say_untrusted_, peer, "it is not from --proxy-protocol-trusted-networks");
    }
    if (!HasRoom()) return;
    if (!proxied && !options.filter_if_tls) {
      return Assign(std::move(stream), peer, options.listener, options.filter);
    }
    stream.Attach(loop_.context());
    stream.SetPriority(priority());
    const std::uint64_t id = ++last_sniffing_;
    const auto timer = loop_.RunAt(loop_.now() + kSniffTimeout, [this, id] {
      const Sniffing& late = *sniffing_.at(id);
      if (late.awaits_header && !late.door->options.header_optional)
        LogClosed(say_bad_header_, late.origin, "its PROXY protocol header did not arrive in time");
      EndSniffing(id);
    });
    sniffing_[id] = std::make_shared<Sniffing>(
        Sniffing{id, descriptor, std::move(stream), door, timer, peer, proxied});
    AwaitFirstByte(sniffing_[id]);
  }

  void AwaitFirstByte(const std::shared_ptr<Sniffing>& sniffing) {
    sniffing->stream.AwaitReadable(sniffing, [this](Sniffing& readable) {
      if (readable.stream.is_open()) Sniff(readable);
    });
  }

  void Sniff(Sniffing& sniffing) {
    std::array<char, ProxyHeader::kBytesMax> bytes;
    const ssize_t size =
        ::recv(sniffing.descriptor, bytes.data(), bytes.size(), MSG_PEEK | MSG_DONTWAIT);
    if (size < 0 && errno == EAGAIN) return AwaitFirstByte(sniffing_.at(sniffing.id));
    if (size > 0 && sniffing.door->options.header_optional && sniffing.header.empty()) {
      sniffing.awaits_header &= BeginsProxyHeader({bytes.data(), static_cast<std::size_t>(size)});
    }
    if (size > 0 && sniffing.awaits_header) {
      const Status status = ReadHeader(sniffing, {bytes.data(), static_cast<std::size_t>(size)});
      if (status.ok()) return AwaitFirstByte(sniffing_.at(sniffing.id));
      LogClosed(say_bad_header_, sniffing.origin, MessageOf(status));
    } else if (size > 0) {
      const Options& options = sniffing.door->options;
      const bool tls = options.filter_if_tls && bytes[0] == kTlsRecordHandshake;
      Assign(sniffing.stream.Detach(), sniffing.origin, options.listener,
             tls ? options.filter_if_tls : options.filter);
    } else if (sniffing.awaits_header && !sniffing.header.empty()) {  // not a TCP health check
      LogClosed(say_bad_header_, sniffing.origin, "its PROXY protocol header is truncated");
    }
    EndSniffing(sniffing.id);
  }

  // Takes from the socket only those of the `peeked` bytes that belong to the header.
  static Status ReadHeader(Sniffing& sniffing, std::span<char> peeked) {
    const std::size_t before = sniffing.header.size();
    sniffing.header.append(peeked.data(), peeked.size());
    COPPICE_ASSIGN_OR_RETURN(const ProxyHeader header, ParseProxyHeader(sniffing.header));
    sniffing.awaits_header = header.size == 0;
    sniffing.stream.Read(sniffing.awaits_header ? peeked : peeked.first(header.size - before));
    // An optional header may be the client's own, passed on by a balancer that sends none.
    if (const auto& client = header.client; client && !sniffing.door->options.header_optional) {
      // An origin with port 0 would stand for a node.
      sniffing.origin = {client->high, client->low,
                         client->port != 0 ? client->port : sniffing.origin.port};
    }
    return OkStatus();
  }

  void LogClosed(Time& at, const io::Origin& peer, std::string_view reason) {
    Say(at,
        [&] { COPPICE_LOG(kWarn, "rpc: connection of {} closed: {}", peer.ToString(), reason); });
  }

  // Closes the connection unless a server has taken it.
  void EndSniffing(std::uint64_t id) {
    const auto node = sniffing_.extract(id);
    loop_.Cancel(node.mapped()->timer);
    node.mapped()->stream.Close();
  }

  // Whether one more connection is taken; sees to it that there is room for the next ones.
  bool HasRoom() {
    std::size_t open = sniffing_.size();
    for (const auto& [loop, server] : servers_) open += server->connections();
    const std::size_t kept_free = connections_max_ / kFreePart + 1;
    if (open + kept_free < connections_max_) return true;
    CloseIdle(kept_free);
    const bool room = open < connections_max_;
    if (!room) {
      Say(say_full_, [this] {
        COPPICE_LOG(kWarn,
                    "rpc: the limit of {} client connections is reached, new ones are refused: "
                    "raise the hard limit of open files (ulimit -Hn) and restart, or let clients "
                    "connect to other nodes too",
                    connections_max_);
      });
    }
    return room;
  }

  void CloseIdle(std::size_t count) {
    if (loop_.now() < close_idle_at_) return;
    close_idle_at_ = loop_.now() + kRetryAfter;
    Say(say_nearly_full_, [this] {
      COPPICE_LOG(kWarn,
                  "rpc: near the limit of {} client connections: closing the longest idle ones",
                  connections_max_);
    });
    for (std::size_t i = 0; i < count && !sniffing_.empty(); ++i) {
      EndSniffing(sniffing_.begin()->first);
    }
    for (const auto& [loop, server] : servers_) {
      loop->Post(
          [server = server, part = count / servers_.size() + 1] { server->CloseIdle(part); });
    }
  }

  // Calls `log`, but not before `at`, and sets that: one line of a kind each ten seconds.
  template <typename Log>
  void Say(Time& at, Log log) {
    if (loop_.now() < at) return;
    at = loop_.now() + kSayEvery;
    log();
  }

  std::vector<LoopLoad> Loads() const {
    std::vector<LoopLoad> loads;
    loads.reserve(servers_.size());
    for (const auto& [loop, server] : servers_) loads.push_back(server->load());
    return loads;
  }

  // Connections cannot move between loops, but gRPC clients follow a GOAWAY without an error.
  void ShedRegularly() {
    const std::vector<LoopLoad> loads = Loads();
    for (std::size_t i = 0; i < loads.size(); ++i) {
      if (ShouldShed(loads, i, fill_))
        servers_[i].first->Post([server = servers_[i].second] { server->Shed(); });
    }
    loop_.RunAt(loop_.now() + kShedEvery, [this, open = open_] {
      if (*open) ShedRegularly();
    });
  }

  void Assign(io::Stream stream, const io::Origin& origin, int listener,
              const io::MakeStreamFilter& filter) {
    auto [loop, server] = servers_[ChooseLoop(Loads(), fill_)];
    server->Expect();
    auto adopt = [server = server, stream = std::move(stream), origin, listener, filter]() mutable {
      if (filter) stream.SetFilter(filter({}));
      server->AdoptExpected(std::move(stream), listener, origin);
    };
    if (loop == &loop_) {
      adopt();
    } else {
      loop->Post(std::move(adopt));
    }
  }

  io::Loop& loop_;
  const std::vector<std::pair<io::Loop*, Server*>> servers_;
  const std::size_t connections_max_;
  std::size_t fill_ = 1;
  // When each may be said again.
  Time say_no_accept_ = 0;
  Time say_nearly_full_ = 0;
  Time say_full_ = 0;
  Time say_untrusted_ = 0;
  Time say_bad_header_ = 0;
  Time close_idle_at_ = 0;
  std::vector<std::shared_ptr<Door>> doors_;
  std::map<std::uint64_t, std::shared_ptr<Sniffing>> sniffing_;  // oldest first
  std::uint64_t last_sniffing_ = 0;
  const std::shared_ptr<bool> open_ = std::make_shared<bool>(true);
};

Acceptor::Acceptor(io::Loop& loop, std::vector<std::pair<io::Loop*, Server*>> servers,
                   std::size_t connections_max)
    : impl_(std::make_unique<Impl>(loop, std::move(servers), connections_max)) {}

Acceptor::~Acceptor() = default;

StatusOr<std::uint16_t> Acceptor::Listen(const std::string& host, std::uint16_t port, int listener,
                                         io::MakeStreamFilter filter) {
  return impl_->Listen({host, port}, {.listener = listener, .filter = std::move(filter)});
}

StatusOr<std::uint16_t> Acceptor::Listen(const io::HostPort& address, const Options& options) {
  return impl_->Listen(address, options);
}

void Acceptor::FillLoops(std::size_t connections) {
  impl_->FillLoops(connections);
}

void Acceptor::Close() {
  impl_->Close();
}

}  // namespace coppice::rpc
