#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

namespace coppice::io {

// Wherever a host and a port are passed, the host "unix:PATH" with port 0 is a Unix domain socket.
constexpr std::string_view kUnixHostPrefix = "unix:";
constexpr std::size_t kSocketPathBytesMax = 107;  // sockaddr_un::sun_path, less the terminator

// The path of a Unix domain socket; empty if `host` is a name or an IP address.
constexpr std::string_view SocketPathOf(std::string_view host) {
  return host.starts_with(kUnixHostPrefix) ? host.substr(kUnixHostPrefix.size())
                                           : std::string_view();
}

struct HostPort {
  std::string host;
  std::uint16_t port = 0;

  // "db.example:2379", "[::1]:2379" or "unix:PATH".
  std::string ToString() const;
  // The name that the server's certificate must have. That of a socket file called "NAME:PORT",
  // etcd's convention, is NAME; that of any other socket file is "localhost".
  std::string ServerName() const;
  bool operator==(const HostPort&) const = default;
};

// The addresses at which a node may be reached.
struct Destination {
  std::vector<HostPort> addresses;  // in order of preference; at least one
  // If not 0 and there are several addresses, one at which another node answers is skipped.
  std::uint64_t node_id = 0;
  // If set, the first host is not looked up, but reached here. Its certificate still needs its
  // name.
  std::string ip = {};
  // A name's IP addresses are tried from this position on, and wrap around.
  std::size_t rotation = 0;
};

struct ListenOptions {
  bool reuse_port = false;  // SO_REUSEPORT
  // A wildcard address accepts both IPv4 and IPv6, except on these ports.
  std::vector<std::uint16_t> single_stack_ports = {};
};

}  // namespace coppice::io
