#pragma once

#include <algorithm>
#include <cstdint>
#include <string_view>

#include "common/base/crc32c.h"
#include "common/base/listener_default.h"

// The listener option via=HOST marks a listener that clients reach through a port that HOST
// forwards. Its checksum is kept as the scope of a linearizable default, which has no prefixes.
// watch-start=local and sync=zone change any scope, so that clients of each kind stay on their own
// URLs.
namespace coppice::api {

inline std::uint32_t ViaOf(std::string_view host) {
  return std::max(Crc32c(0, host), 1U);
}

inline std::uint32_t ScopeWithSwitches(std::uint32_t scope, const ListenerDefault& listener) {
  if (listener.local_watches) scope = std::max(Crc32c(scope, "watch-start=local"), 1U);
  if (listener.syncs_in_zone) scope = std::max(Crc32c(scope, "sync=zone"), 1U);
  return scope;
}

// Returns 0 for a listener without any of these options.
inline std::uint32_t ViaOf(const ListenerDefault& listener) {
  return listener.mode == ReadMode::kLinearizable ? listener.scope : 0;
}

}  // namespace coppice::api
