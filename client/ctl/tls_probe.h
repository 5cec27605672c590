#pragma once

#include <openssl/ssl.h>

#include <memory>
#include <string>
#include <vector>

#include "client/stubs.h"
#include "common/base/status.h"
#include "common/base/time.h"

namespace coppice::ctl {

using TlsSession = std::unique_ptr<SSL, decltype(&SSL_free)>;

// Returns an unconnected client session that expects `host` in the server's certificate. The error
// says which of the certificates or the key is unusable.
StatusOr<TlsSession> NewTlsSession(const std::string& host, const client::Tls& tls);

// gRPC does not say why a handshake failed, so this repeats it with each endpoint, in parallel.
// Returns the cause for each, or an empty string if it is not TLS. `timeout` applies to each step.
// Sends no request and no password. Thread: any; blocks.
std::vector<std::string> FindTlsFaults(const std::vector<std::string>& endpoints,
                                       const client::Tls& tls, Micros timeout);

}  // namespace coppice::ctl
