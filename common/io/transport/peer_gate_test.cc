#include "common/io/transport/peer_gate.h"

#include <gtest/gtest.h>

namespace coppice::io {
namespace {

Hello PeerOfRole(NodeRole role) {
  Hello hello;
  hello.role = role;
  return hello;
}

TEST(PeerGate, OnlyLearnersAndProxiesOfOtherHostsNeedAProof) {
  const PeerGate gate(/*verifies_all=*/false);
  for (const NodeRole role : {NodeRole::kLearner, NodeRole::kProxy}) {
    EXPECT_TRUE(gate.IsUnverified(PeerOfRole(role), /*local=*/false));
    EXPECT_FALSE(gate.IsUnverified(PeerOfRole(role), /*local=*/true));
    EXPECT_FALSE(gate.IsUnverified(PeerOfRole(role), /*local=*/false, /*proves=*/true));
    EXPECT_FALSE(PeerGate(/*verifies_all=*/true).IsUnverified(PeerOfRole(role), /*local=*/false));
  }
  EXPECT_FALSE(gate.IsUnverified(PeerOfRole(NodeRole::kVoter), /*local=*/false));
}

TEST(PeerGate, RefusesOnlyWhileItIsEnforced) {
  PeerGate gate(/*verifies_all=*/false);
  Hello unverified;
  unverified.unverified = true;
  EXPECT_EQ(gate.Check(unverified), PeerRefusal::kNone);
  gate.SetEnforced(true);
  EXPECT_EQ(gate.Check(unverified), PeerRefusal::kUnverified);
  EXPECT_EQ(gate.Check(Hello()), PeerRefusal::kNone);
}

TEST(PeerGate, AHelloCarriesTheRefusalButNotTheFinding) {
  Hello hello;
  hello.refusal = PeerRefusal::kUnverified;
  hello.unverified = true;
  std::string bytes;
  PutHello(bytes, hello);
  Hello read;
  ASSERT_TRUE(ReadHello(bytes, read));
  EXPECT_EQ(read.refusal, PeerRefusal::kUnverified);
  EXPECT_FALSE(read.unverified);
}

}  // namespace
}  // namespace coppice::io
