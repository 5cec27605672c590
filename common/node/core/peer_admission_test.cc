#include "common/node/core/peer_admission.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "common/auth/change.h"
#include "common/auth/simple_token.h"
#include "common/node/services/auth_peers.h"

namespace coppice::node {
namespace {

struct PeerAdmissionTest : ::testing::Test {
  void Commit(std::uint64_t index, auth::Change::Kind kind) {
    auth::Change change{.kind = kind};
    if (kind == auth::Change::Kind::kEnable) {
      change.token_key.assign(auth::kTokenKeyBytes, 'k');
      change.cluster = change.ttl = 1;
    }
    const EntryPtr entry = Entry::Make(Term(1), Index(index), RecordKind::kCommand,
                                       mvcc::EncodeCommand(auth::EncodeChange(change)));
    admission.Committed({&entry, 1});
  }
  void Apply(std::uint64_t index, bool enabled) {
    const auth::Rules rules{.enabled = enabled};
    admission.Applied(Index(index), &rules);
  }

  const std::shared_ptr<io::PeerGate> gate = std::make_shared<io::PeerGate>(false);
  PeerAdmission admission{{gate}};
};

TEST_F(PeerAdmissionTest, EnforcesFromTheCommitOfEnableToTheApplyOfDisable) {
  Commit(4, auth::Change::Kind::kDisable);
  EXPECT_FALSE(gate->enforced());
  Commit(5, auth::Change::Kind::kEnable);
  EXPECT_TRUE(gate->enforced());
  Apply(4, false);
  EXPECT_TRUE(gate->enforced());
  Apply(5, true);
  Commit(6, auth::Change::Kind::kDisable);
  EXPECT_TRUE(gate->enforced());
  Apply(6, false);
  EXPECT_FALSE(gate->enforced());
}

TEST_F(PeerAdmissionTest, ALaggingStoreDoesNotLiftALaterEnable) {
  Apply(1, true);
  EXPECT_TRUE(gate->enforced());
  Commit(2, auth::Change::Kind::kDisable);
  Commit(3, auth::Change::Kind::kEnable);
  Apply(2, false);
  EXPECT_TRUE(gate->enforced());
  Apply(3, false);  // it was refused at apply
  EXPECT_FALSE(gate->enforced());
}

TEST(AuthEnablePeers, WaitsForTheRecordAndNamesWhomItWouldCutOff) {
  const NodeId proxy(2);
  replica::Registration member;
  member.id = proxy;
  member.name = "p2";
  member.role = NodeRole::kProxy;
  const auto record = std::make_shared<replica::ClusterVersion>();
  Facts facts;
  facts.term = record->term = Term(2);
  facts.members = std::make_shared<const Members>(Members{member});
  facts.version = record;
  EXPECT_FALSE(CheckPeersForAuthEnable(facts).has_value());
  record->nodes[proxy] = kUnknownVersion;
  EXPECT_FALSE(CheckPeersForAuthEnable(facts).has_value());
  record->nodes[proxy] = kPreviousVersion;
  EXPECT_TRUE(CheckPeersForAuthEnable(facts)->ok());
  record->unverified.insert(proxy);
  EXPECT_THAT(CheckPeersForAuthEnable(facts)->ToString(),
              ::testing::HasSubstr("proxy p2: restart all nodes"));
  facts.term = Term(3);
  EXPECT_FALSE(CheckPeersForAuthEnable(facts).has_value());
}

}  // namespace
}  // namespace coppice::node
