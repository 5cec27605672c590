#include "common/io/transport/hello.h"

#include <gtest/gtest.h>

namespace coppice::io {
namespace {

TEST(Hello, RoundTripsAndIgnoresWhatANewerPeerAppends) {
  Hello hello;
  hello.cluster_id = 1;
  hello.node_id = 2;
  hello.boot_nonce = 3;
  hello.nonce = 4;
  hello.directory_id = 5;
  hello.role = NodeRole::kProxy;
  hello.connection_class = ConnectionClass::kTail;
  hello.proof = "proof";
  hello.replaced_cluster = 6;
  hello.auth_enabled = false;
  std::string bytes;
  PutHello(bytes, hello);
  Hello read;
  ASSERT_TRUE(ReadHello(bytes + "newer fields", read));
  EXPECT_EQ(read.cluster_id, 1U);
  EXPECT_EQ(read.node_id, 2U);
  EXPECT_EQ(read.boot_nonce, 3U);
  EXPECT_EQ(read.nonce, 4U);
  EXPECT_EQ(read.directory_id, 5U);
  EXPECT_EQ(read.role, NodeRole::kProxy);
  EXPECT_EQ(read.connection_class, ConnectionClass::kTail);
  EXPECT_EQ(read.proof, "proof");
  EXPECT_EQ(read.replaced_cluster, 6U);
  EXPECT_EQ(read.version, kOwnVersion);
  EXPECT_EQ(read.features, 1U) << "0.17 pings only a peer that has this bit";
  EXPECT_EQ(read.refusal, PeerRefusal::kNone);
  EXPECT_EQ(read.auth_enabled, false);
  // An empty restored state precedes the options. A Hello may also end before both.
  ASSERT_TRUE(bytes.ends_with(std::string_view("\0\2\x08\0", 4)));
  bytes.resize(bytes.size() - 4);
  ASSERT_TRUE(ReadHello(bytes, read = {}));
  EXPECT_EQ(read.auth_enabled, std::nullopt);
  // The first releases' Hellos end after the proof, and must be read to be refused with advice.
  const std::size_t shortest =
      bytes.size() - sizeof(hello.refusal) - sizeof(hello.version) - sizeof(hello.replaced_cluster);
  for (std::size_t cut = 0; cut < bytes.size(); ++cut) {
    Hello part;
    ASSERT_EQ(ReadHello(std::string_view(bytes).substr(0, cut), part), cut >= shortest);
    EXPECT_EQ(IsTooOld(part), cut >= shortest);
  }
}

TEST(Hello, ProofsDependOnSecretNoncesAndSide) {
  const std::string proof = MakeProof("secret", true, 1, 2);
  EXPECT_EQ(proof.size(), 32U);
  EXPECT_EQ(proof, MakeProof("secret", true, 1, 2));
  EXPECT_NE(proof, MakeProof("other", true, 1, 2));
  EXPECT_NE(proof, MakeProof("secret", false, 1, 2));
  EXPECT_NE(proof, MakeProof("secret", true, 2, 1));
  EXPECT_EQ(MakeProof("", true, 1, 2), "");
}

// Returns why a voter that was restored to `ours` refuses one that sends `theirs`.
std::string RefusalOfRestored(const RestoredState& ours, const RestoredState& theirs) {
  constexpr std::uint64_t kFounders = 0x100;
  Hello own;
  own.cluster_id = kFounders ^ ours.backup;
  own.restored = ours;
  Hello other;
  other.cluster_id = kFounders ^ theirs.backup;
  other.restored = theirs;
  std::string bytes;
  PutHello(bytes, other);
  Hello read;
  EXPECT_TRUE(ReadHello(bytes, read));
  return RefusalOf(own, read);
}

TEST(Hello, VotersWithDifferentRestoredStatesAreToldTheDifference) {
  const RestoredState ours{7, 10, true, 1};
  EXPECT_EQ(RefusalOfRestored(ours, ours), "");
  const std::pair<RestoredState, std::string> cases[] = {
      {{8, 10, true, 1}, "a different backup"},
      {{7, 1010, true, 2}, "--bump-revision (revision 1010; ours is 10)"},
      {{7, 10, false, 2}, "--without-auth (authentication is off there)"},
      {{7, 10, true, 2}, "read lease prefixes"},
      {{}, "was not restored"}};
  for (const auto& [theirs, words] : cases) {
    EXPECT_NE(RefusalOfRestored(ours, theirs).find(words), std::string::npos) << words;
  }
}

TEST(Hello, ARestoredVoterAcceptsAMemberThatSendsNoRestoredState) {
  Hello ours;
  ours.cluster_id = 1;
  const Hello added_or_older = ours;
  ours.restored = {7, 10, true, 1};
  EXPECT_EQ(RefusalOf(ours, added_or_older), "");
  EXPECT_EQ(RefusalOf(added_or_older, ours), "");
}

TEST(Hello, AnotherClusterOrVersionIsRefusedInWords) {
  Hello ours;
  Hello theirs;
  ours.cluster_id = 1;
  EXPECT_EQ(RefusalOf(ours, theirs), "");  // a newcomer that does not know its cluster yet
  theirs.cluster_id = 2;
  EXPECT_NE(RefusalOf(ours, theirs).find("another cluster"), std::string::npos);
  theirs.replaced_cluster = 1;
  EXPECT_NE(RefusalOf(ours, theirs).find("has left our cluster 1"), std::string::npos);
  EXPECT_NE(RefusalOf(theirs, ours).find("still belongs to cluster 1"), std::string::npos);
  theirs.cluster_id = 1;
  EXPECT_EQ(RefusalOf(ours, theirs), "");
  theirs.protocol_min = theirs.protocol_max = 9;
  EXPECT_NE(RefusalOf(ours, theirs).find("upgrade"), std::string::npos);
}

}  // namespace
}  // namespace coppice::io
