#pragma once

#include <cstddef>
#include <optional>
#include <string_view>

#include "common/base/status.h"
#include "common/io/activity.h"

namespace coppice::rpc {

// ProxyHeader is what a load balancer sends ahead of its client's bytes in version 1 or 2 of the
// PROXY protocol (https://www.haproxy.org/download/2.6/doc/proxy-protocol.txt).
struct ProxyHeader {
  static constexpr std::size_t kBytesMax = 4096;

  std::size_t size = 0;  // 0: it is incomplete, and all bytes so far belong to it
  // None for the balancer's own connections, and for clients that do not use TCP.
  std::optional<io::Origin> client = std::nullopt;
};

// Parses the first bytes of a connection. Version 2's TLVs are skipped. Errors quote no input.
StatusOr<ProxyHeader> ParseProxyHeader(std::string_view bytes);
// Tells a header from HTTP and TLS. Version 2 needs one byte for that, and version 1 three.
bool BeginsProxyHeader(std::string_view bytes);

}  // namespace coppice::rpc
