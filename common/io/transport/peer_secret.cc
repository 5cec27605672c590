#include "common/io/transport/peer_secret.h"

namespace coppice::io {

std::string AcceptorProofs(const TransportOptions& options, const Hello& dialer,
                           std::uint64_t acceptor_nonce) {
  if (options.peer_secret_optional && (dialer.features & kFeatureSecret) == 0) return {};
  return MakeProof(options.peer_secret, true, dialer.nonce, acceptor_nonce) +
         MakeProof(options.second_peer_secret, true, dialer.nonce, acceptor_nonce);
}

std::string DialerProof(const TransportOptions& options, const Hello& acceptor,
                        std::uint64_t dialer_nonce) {
  const std::string_view proofs = acceptor.proof;
  for (const std::string* secret : {&options.peer_secret, &options.second_peer_secret}) {
    if (secret->empty()) continue;
    const std::string expected = MakeProof(*secret, true, dialer_nonce, acceptor.nonce);
    if (proofs.starts_with(expected) || proofs.ends_with(expected)) {
      return MakeProof(*secret, false, dialer_nonce, acceptor.nonce);
    }
  }
  return {};
}

bool IsDialerProof(const TransportOptions& options, std::string_view proof,
                   std::uint64_t dialer_nonce, std::uint64_t acceptor_nonce) {
  // MakeProof returns an empty proof for a missing secret.
  return !proof.empty() &&
         (proof == MakeProof(options.peer_secret, false, dialer_nonce, acceptor_nonce) ||
          proof == MakeProof(options.second_peer_secret, false, dialer_nonce, acceptor_nonce));
}

}  // namespace coppice::io
