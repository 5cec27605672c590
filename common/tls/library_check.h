#pragma once

#include "common/base/status.h"

namespace coppice::tls {

// Fails if OpenSSL, as it is configured on this machine, lacks an algorithm that every node uses
// even without TLS: for member IDs, WebSocket handshakes, tokens and peer secrets. Thread: any.
Status CheckLibrary();

}  // namespace coppice::tls
