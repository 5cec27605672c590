#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "common/io/transport/hello.h"
#include "common/io/transport/transport.h"

// Decides which peer secret a connection uses (docs/internals/formats.md#hello). While the secret
// is being changed, a node may have two, or admit peers that have none. Two nodes that both have a
// secret must always share one. Pure.
namespace coppice::io {

// Returns the proofs for the acceptor's Hello, one for each secret that the dialer may use. If the
// result is not empty, the dialer must answer with a proof of its own.
std::string AcceptorProofs(const TransportOptions& options, const Hello& dialer,
                           std::uint64_t acceptor_nonce);

// Returns the dialer's proof for the first of its secrets that the acceptor has proved. Empty if
// there is none.
std::string DialerProof(const TransportOptions& options, const Hello& acceptor,
                        std::uint64_t dialer_nonce);

// Returns whether `proof` was made with one of the acceptor's secrets.
bool IsDialerProof(const TransportOptions& options, std::string_view proof,
                   std::uint64_t dialer_nonce, std::uint64_t acceptor_nonce);

}  // namespace coppice::io
