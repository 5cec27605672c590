#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "common/base/listener_default.h"
#include "common/base/status.h"
#include "common/io/net/address.h"

namespace coppice::api {

// An address as the flags give it: http://host:port, https://host:port, unix://path or
// unixs://path. Nothing is resolved here.
struct Url {
  std::string host;  // without the brackets of an IPv6 address; "unix:PATH" for a socket file
  std::uint16_t port = 0;
  bool tls = false;  // https or unixs

  [[nodiscard]] std::string ToString() const;   // "http://[::1]:2379"
  [[nodiscard]] std::string Authority() const;  // "[::1]:2379"
  [[nodiscard]] bool Wildcard() const;          // 0.0.0.0 or ::
  [[nodiscard]] io::HostPort Address() const { return {host, port}; }
  // TCP port 0: the kernel chooses one.
  [[nodiscard]] bool AnyPort() const { return port == 0 && io::SocketPathOf(host).empty(); }
  [[nodiscard]] bool SameSocket(const Url& other) const {
    return !AnyPort() && host == other.host && port == other.port;
  }
  bool operator==(const Url&) const = default;
};

// An address to listen on for clients, with the consistency of those who ask for none there.
struct ListenUrl {
  Url url;
  ListenerDefault default_consistency;
  bool operator==(const ListenUrl&) const = default;
};

// `flag` names the flag in the errors, which are InvalidArgument in one line that says what to do.
// Lists are separated by commas. Spaces around elements, empty elements and repeated ones are
// dropped; an empty list and a path after a port are refused.
StatusOr<Url> ParseUrl(std::string_view flag, std::string_view text);
StatusOr<std::vector<Url>> ParseUrls(std::string_view flag, std::string_view text);
// With "?consistency=bounded&max-staleness=500ms", as ParseListenerDefault reads it.
StatusOr<std::vector<ListenUrl>> ParseListenUrls(std::string_view flag, std::string_view text,
                                                 std::vector<std::string>* warnings = nullptr);
// --initial-cluster: "v1=http://127.0.0.1:2380,v2=http://127.0.0.1:12380". A name may have several
// addresses; they are one element each, in the order given.
StatusOr<std::vector<std::pair<std::string, Url>>> ParseNamedUrls(std::string_view flag,
                                                                  std::string_view text);

// The addresses of a member's peer URLs, without those that do not parse.
std::vector<io::HostPort> PeerAddresses(const std::vector<std::string>& urls);
// The same, less `first`.
std::vector<io::HostPort> AlternatesTo(const Url& first, const std::vector<std::string>& urls);

}  // namespace coppice::api
