#include "common/io/transport/peer_secret.h"

#include <gtest/gtest.h>

namespace coppice::io {
namespace {

constexpr std::uint64_t kDialerNonce = 11;
constexpr std::uint64_t kAcceptorNonce = 13;

TransportOptions WithSecrets(const std::string& first, const std::string& second = {}) {
  TransportOptions options;
  options.peer_secret = first;
  options.second_peer_secret = second;
  return options;
}

Hello DialerHello(std::uint32_t features) {
  Hello hello;
  hello.nonce = kDialerNonce;
  hello.features = features;
  return hello;
}

bool ProveEachOther(const TransportOptions& dialer, const TransportOptions& acceptor) {
  Hello answer;
  answer.nonce = kAcceptorNonce;
  answer.proof = AcceptorProofs(acceptor, DialerHello(kFeatureSecret), kAcceptorNonce);
  const std::string proof = DialerProof(dialer, answer, kDialerNonce);
  return IsDialerProof(acceptor, proof, kDialerNonce, kAcceptorNonce);
}

TEST(PeerSecret, OneSharedSecretIsEnoughInAnyPosition) {
  const auto holders = {WithSecrets("s"), WithSecrets("s", "x"), WithSecrets("y", "s")};
  for (const TransportOptions& holder : holders) {
    for (const TransportOptions& other :
         {WithSecrets("s"), WithSecrets("s", "a"), WithSecrets("b", "s")}) {
      EXPECT_TRUE(ProveEachOther(holder, other));
    }
    EXPECT_FALSE(ProveEachOther(holder, WithSecrets("a", "b")));
    EXPECT_FALSE(ProveEachOther(WithSecrets("a"), holder));
  }
}

TEST(PeerSecret, AnEmptyOrReflectedProofIsRefused) {
  const TransportOptions options = WithSecrets("s");
  const std::string own = AcceptorProofs(options, DialerHello(kFeatureSecret), kAcceptorNonce);
  EXPECT_FALSE(IsDialerProof(options, own, kDialerNonce, kAcceptorNonce));
  EXPECT_FALSE(IsDialerProof(options, "", kDialerNonce, kAcceptorNonce));
  EXPECT_EQ(DialerProof(options, Hello(), kDialerNonce), "");
}

TEST(PeerSecret, OnlyAnOptionalSecretIsWaivedAndOnlyForADialerWithoutOne) {
  TransportOptions options = WithSecrets("s");
  EXPECT_NE(AcceptorProofs(options, DialerHello(0), kAcceptorNonce), "");
  options.peer_secret_optional = true;
  EXPECT_EQ(AcceptorProofs(options, DialerHello(0), kAcceptorNonce), "");
  EXPECT_NE(AcceptorProofs(options, DialerHello(kFeatureSecret), kAcceptorNonce), "");
}

}  // namespace
}  // namespace coppice::io
