#include "common/io/listen.h"

#include <fmt/format.h>
#include <netinet/tcp.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <boost/asio/ip/tcp.hpp>
#include <boost/asio/local/stream_protocol.hpp>
#include <cerrno>
#include <cstring>
#include <utility>

#include "common/io/net/resolver.h"

namespace coppice::io {
namespace {

using boost::asio::ip::tcp;
using UnixProtocol = boost::asio::local::stream_protocol;

constexpr int kSocketType = SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC;
constexpr int kListenBacklog = 4096;
// Often enough for the idle timeouts of NAT gateways and load balancers; etcd's period too.
constexpr int kKeepAliveSeconds = 30;

Status CannotListen(const HostPort& address, std::string_view why) {
  return MakeStatus(StatusCode::kUnavailable,
                    fmt::format("cannot listen on {}: {}", address.ToString(), why));
}

std::string_view TcpAdvice(int error) {
  switch (error) {
    case EADDRINUSE:
      return ": another process listens there; stop it or choose another port";
    case EACCES:
      return ": choose a port of 1024 or more, or run with the right to bind it";
    case EADDRNOTAVAIL:
      return ": this machine does not have that address";
    default:
      return "";
  }
}

std::string_view UnixAdvice(int error) {
  return error == EADDRINUSE
             ? ": another process listens there, or the file is not a socket; choose another path"
             : ": the directory must exist and be writable";
}

// 0 if `path` is not a socket file.
std::uint64_t SocketInode(const std::string& path) {
  struct stat status = {};
  return ::lstat(path.c_str(), &status) == 0 && S_ISSOCK(status.st_mode) ? status.st_ino : 0;
}

bool IsStaleSocket(const UnixProtocol::endpoint& endpoint) {
  if (SocketInode(endpoint.path()) == 0) return false;
  const int probe = ::socket(AF_UNIX, kSocketType, 0);
  if (probe < 0) return false;
  const auto size = static_cast<socklen_t>(endpoint.size());
  const bool refused = ::connect(probe, endpoint.data(), size) != 0 && errno == ECONNREFUSED;
  ::close(probe);
  return refused;
}

}  // namespace

StatusOr<std::unique_ptr<ListenSocket>> ListenSocket::Open(const HostPort& address,
                                                           const ListenOptions& options) {
  std::unique_ptr<ListenSocket> socket(new ListenSocket());
  if (const std::string path(SocketPathOf(address.host)); !path.empty()) {
    if (path.size() > kSocketPathBytesMax) return CannotListen(address, "the path is too long");
    const int error = socket->ListenUnix(path);
    if (error != 0)
      return CannotListen(address, std::string(std::strerror(error)).append(UnixAdvice(error)));
    return socket;
  }
  const Resolved ips = ResolveBlocking(address.host);
  if (!ips.ok()) return CannotListen(address, MessageOf(ips.status()));
  // A name with both kinds of address, as localhost may be, is listened on at its IPv4 one, as etcd
  // does: 127.0.0.1 is what clients have by default.
  const auto v4 = std::find_if(ips->begin(), ips->end(), [](const auto& ip) { return ip.is_v4(); });
  tcp::endpoint endpoint(v4 != ips->end() ? *v4 : ips->front(), address.port);
  const auto& single = options.single_stack_ports;
  const bool dual_stack = std::find(single.begin(), single.end(), address.port) == single.end();
  const auto listen_on = [&](const tcp::endpoint& local) {
    return socket->ListenTcp(local.data(), static_cast<socklen_t>(local.size()), dual_stack,
                             options.reuse_port);
  };
  if (dual_stack && endpoint.address().is_unspecified()) {
    const int error = listen_on({tcp::v6(), address.port});
    if (error == 0) return socket;
    // 0.0.0.0 also works if the kernel lacks IPv6, or another process has the port's IPv6 side.
    if (error == EAFNOSUPPORT) endpoint = {tcp::v4(), address.port};
    socket->Close();
  }
  const int error = listen_on(endpoint);
  if (error != 0)
    return CannotListen(address, std::string(std::strerror(error)).append(TcpAdvice(error)));
  return socket;
}

int ListenSocket::ListenTcp(const sockaddr* address, socklen_t size, bool dual_stack,
                            bool reuse_port) {
  const auto set = [this](int level, int option, int value) {
    return ::setsockopt(descriptor_, level, option, &value, sizeof value) == 0;
  };
  descriptor_ = ::socket(address->sa_family, kSocketType, 0);
  tcp::endpoint bound;
  auto bound_size = static_cast<socklen_t>(bound.capacity());
  const bool listens =
      is_open() && set(SOL_SOCKET, SO_REUSEADDR, 1) &&
      (!reuse_port || set(SOL_SOCKET, SO_REUSEPORT, 1)) &&
      (address->sa_family != AF_INET6 || set(IPPROTO_IPV6, IPV6_V6ONLY, dual_stack ? 0 : 1)) &&
      set(SOL_SOCKET, SO_KEEPALIVE, 1) && set(IPPROTO_TCP, TCP_KEEPIDLE, kKeepAliveSeconds) &&
      set(IPPROTO_TCP, TCP_KEEPINTVL, kKeepAliveSeconds) &&
      ::bind(descriptor_, address, size) == 0 && ::listen(descriptor_, kListenBacklog) == 0 &&
      ::getsockname(descriptor_, bound.data(), &bound_size) == 0;
  if (!listens) return errno;
  port_ = bound.port();
  return 0;
}

int ListenSocket::ListenUnix(const std::string& path) {
  const UnixProtocol::endpoint endpoint(path);
  if (IsStaleSocket(endpoint)) ::unlink(path.c_str());
  descriptor_ = ::socket(AF_UNIX, kSocketType, 0);
  const auto size = static_cast<socklen_t>(endpoint.size());
  if (!is_open() || ::bind(descriptor_, endpoint.data(), size) != 0) return errno;
  path_ = path;
  inode_ = SocketInode(path);
  return ::listen(descriptor_, kListenBacklog) == 0 ? 0 : errno;
}

int ListenSocket::Accept() const {
  return ::accept4(descriptor_, nullptr, nullptr, SOCK_NONBLOCK | SOCK_CLOEXEC);
}

void ListenSocket::AwaitConnection(AsioContext& context, Priority priority,
                                   DescriptorWaits::Task task) {
  if (!is_open()) return;
  if (waits_ == nullptr) waits_ = std::make_unique<DescriptorWaits>(context, descriptor_);
  waits_->SetPriority(priority);
  waits_->AwaitReadable(std::move(task));
}

void ListenSocket::Close() {
  // The file may have been replaced by another process's since.
  if (!path_.empty() && SocketInode(path_) == inode_) ::unlink(path_.c_str());
  path_.clear();
  waits_.reset();
  if (is_open()) ::close(std::exchange(descriptor_, -1));
}

}  // namespace coppice::io
