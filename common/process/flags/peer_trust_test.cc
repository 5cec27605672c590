#include "common/process/flags/peer_trust.h"

#include <gtest/gtest.h>

namespace coppice::process {
namespace {

TEST(PeerTrust, AnOptionalSecretOrCertificateDoesNotProtectThePort) {
  CommonFlags flags;
  flags.peer_secret = "s";
  flags.second_peer_secret = "t";
  EXPECT_TRUE(AuthenticatesPeers(flags));
  flags.peer_secret_optional = true;
  EXPECT_FALSE(AuthenticatesPeers(flags));
  flags.tls.peer_filter = [](const std::string&) { return nullptr; };
  flags.tls.peer.trusted_ca_file = "ca.crt";
  EXPECT_TRUE(AuthenticatesPeers(flags));
  flags.tls.peer_is_optional = true;
  EXPECT_FALSE(AuthenticatesPeers(flags));
  EXPECT_TRUE(IsPeerPortUnprotected(flags, {{"10.0.0.1", 2380}}));
}

TEST(PeerTrust, TransitionFlagsNeedASecretAndAreLogged) {
  for (const bool second : {false, true}) {
    CommonFlags flags;
    flags.second_peer_secret = second ? "t" : "";
    flags.peer_secret_optional = !second;
    std::vector<std::string> warnings;
    EXPECT_FALSE(CheckSecretTransition(flags, warnings).ok());
    flags.peer_secret = "s";
    EXPECT_TRUE(CheckSecretTransition(flags, warnings).ok());
    EXPECT_EQ(warnings.size(), 1U);
  }
}

TEST(PeerTrust, OptionalTlsNeedsACertificateAndOneScheme) {
  const api::Url plain{"a", 1};
  const api::Url encrypted{"b", 1, true};
  std::vector<std::string> warnings;
  TlsFlags tls;
  tls.peer_is_optional = true;
  EXPECT_FALSE(tls.Open({}, {plain}, warnings).ok());
  tls.peer_is_made = true;
  EXPECT_FALSE(tls.Open({}, {plain, encrypted}, warnings).ok());
  ASSERT_TRUE(tls.Open({}, {plain}, warnings).ok());
  EXPECT_TRUE(tls.peer_urls_are_plain);
  EXPECT_NE(tls.peer_filter, nullptr);
}

}  // namespace
}  // namespace coppice::process
