#pragma once

#include <nghttp2/nghttp2.h>

#include <cstdint>
#include <span>

namespace coppice::rpc {

// PeerKind says how a client can learn that its call failed in the middle of a message
// (docs/internals/adr/0053-truncated-responses.md). A wrong guess changes only the error that the
// client sees.
enum class PeerKind : std::uint8_t {
  kOther,      // from the trailers
  kDirectGo,   // only from the end of the connection; grpc-go reports trailers as Internal
  kProxiedGo,  // not at all, because its connection ends at an HTTP/2 load balancer
};

// Load balancers pass the user agent on, but they disable server push, which grpc-go does not.
inline bool DisablesPush(const nghttp2_settings& settings) {
  for (const nghttp2_settings_entry& entry : std::span(settings.iv, settings.niv)) {
    if (entry.settings_id == NGHTTP2_SETTINGS_ENABLE_PUSH && entry.value == 0) return true;
  }
  return false;
}

}  // namespace coppice::rpc
