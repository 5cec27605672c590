#include "voter/leader/version_keeper.h"

#include <gtest/gtest.h>

#include "common/base/control_entry.h"
#include "common/mvcc/store.h"
#include "common/replica/registry/registry_renewer.h"
#include "common/replica/replica_wire.h"

namespace coppice::voter {
namespace {

using namespace replica;

// The keeper of voter v1, in a cluster with v2, l3 and p4.
class VersionKeeperTest : public testing::Test {
 protected:
  VersionKeeperTest() {
    Add("v1", NodeRole::kVoter);
    Add("v2", NodeRole::kVoter);
    Add("l3", NodeRole::kLearner);
    Add("p4", NodeRole::kProxy);
  }
  void Add(const std::string& name, NodeRole role) {
    const NodeId id(members.empty() ? 1 : members.back().id.value() + 1);
    Registration& member = members.emplace_back();
    member.id = id;
    member.name = name;
    member.role = role;
    member.boot = 1;
  }
  void Report(std::uint64_t id, MinorVersion version) {
    keeper.Received(now, {{{NodeId(id), 1, 0, version}}, {}});
  }
  void ReportAll(MinorVersion voter, MinorVersion learner, MinorVersion proxy) {
    Report(2, voter);
    Report(3, learner);
    Report(4, proxy);
    Pass();
  }
  // Steps the keeper a second later. Returns whether it proposed a record.
  bool Pass(bool commit = true) {
    const auto proposal = keeper.Step(now += kSecond, applied, members);
    EXPECT_GT(keeper.NextDeadline(), now);
    if (proposal) last = *proposal;
    if (proposal && commit) Commit(last);
    return proposal.has_value();
  }
  void Commit(const std::string& proposal) {
    VersionDelta delta;
    ClusterVersion record;
    const bool complete = DecodeClusterVersion(proposal, record);
    EXPECT_NE(DecodeVersionDelta(proposal, delta), complete);
    if (complete) applied = record;
    for (const auto& [id, node] : delta) applied.Set(id, node);
    keeper.Applied(proposal);
  }
  bool LastIsComplete() const { return ControlKindOf(last) == ControlKind::kClusterVersion; }
  // Registers a node, and returns whether that causes a complete record.
  bool Join(NodeRole role, MinorVersion version) {
    Add("n", role);
    Report(members.back().id.value(), version);
    keeper.NodeChanged(members.back().id);
    EXPECT_TRUE(Pass());
    EXPECT_EQ(applied.Of(members.back().id), version);
    return LastIsComplete();
  }
  void ReportAllCurrent() { ReportAll(kOwnVersion, kOwnVersion, kOwnVersion); }

  std::string last;
  Time now = kSecond;
  std::vector<Registration> members;
  ClusterVersion applied;
  VersionKeeper keeper{NodeId(1), Term(1)};
};

TEST_F(VersionKeeperTest, TheClusterVersionWaitsForEveryTier) {
  EXPECT_EQ(applied.Current(), kPreviousVersion);
  EXPECT_TRUE(Pass());
  EXPECT_EQ(applied.Current(), kPreviousVersion) << "the others have not reported";
  ReportAll(kOwnVersion, kOwnVersion, kPreviousVersion);
  EXPECT_EQ(applied.Current(), kPreviousVersion);
  ReportAllCurrent();
  EXPECT_EQ(applied.Current(), kOwnVersion);
  EXPECT_FALSE(Pass());
  EXPECT_EQ(keeper.NextDeadline(), kNever);
}

TEST_F(VersionKeeperTest, ANewLeaderRewritesTheRecordAndRemembersNodesThatAreDown) {
  ReportAll(kPreviousVersion, kOwnVersion, kOwnVersion);
  keeper = VersionKeeper(NodeId(1), Term(2));
  EXPECT_TRUE(Pass());
  EXPECT_EQ(applied.Of(NodeId(2)), kPreviousVersion);
  EXPECT_EQ(applied.Of(NodeId(3)), kOwnVersion);
}

TEST_F(VersionKeeperTest, TheRecordOfAStoppedOldClusterRisesAsItsNodesReturnOrExpire) {
  applied = {.term = Term(1), .storage = kAuthVersion, .downgrade = 8};
  for (const Registration& member : members) applied.nodes[member.id] = 9;
  keeper = VersionKeeper(NodeId(1), Term(2));
  Report(2, kOwnVersion);
  Report(3, kOwnVersion);
  EXPECT_TRUE(Pass());
  EXPECT_EQ(applied.downgrade, 0);
  EXPECT_EQ(applied.Current(), kPreviousVersion);
  members.pop_back();
  keeper.NodeChanged(NodeId(4));
  EXPECT_TRUE(Pass());
  EXPECT_EQ(applied.Current(), kOwnVersion);
  EXPECT_EQ(applied.storage, kAuthVersion);
  EXPECT_FALSE(Pass());
}

TEST_F(VersionKeeperTest, ALostProposalIsRepeated) {
  ReportAllCurrent();
  Report(4, kPreviousVersion);
  EXPECT_TRUE(Pass(/*commit=*/false));
  EXPECT_TRUE(Pass());
  EXPECT_EQ(applied.Current(), kPreviousVersion);
}

TEST_F(VersionKeeperTest, ADowngradeSurvivesElectionsAndEndsWithTheFirstOldVoter) {
  keeper.SetDowngrade(kPreviousVersion);
  ReportAllCurrent();
  EXPECT_EQ(applied.Current(), kPreviousVersion);
  keeper = VersionKeeper(NodeId(1), Term(2));
  ReportAll(kOwnVersion, kPreviousVersion, kPreviousVersion);
  EXPECT_EQ(applied.downgrade, kPreviousVersion);
  ReportAll(kPreviousVersion, kPreviousVersion, kPreviousVersion);
  EXPECT_EQ(applied.downgrade, 0);
  ReportAllCurrent();
  EXPECT_EQ(applied.Current(), kOwnVersion);
}

TEST_F(VersionKeeperTest, TheVersionOfAJoiningNodeTravelsThroughRelays) {
  ReportAll(3, 3, 3);
  RenewBundle bundle{{}, {members[2]}};
  bundle.SetSenderVersion(NodeId(3), 1);
  const Registry registry;
  RegistryRenewer relay(registry);
  relay.Received(now, bundle);
  ASSERT_TRUE(DecodeRenewBundle(EncodeRenewBundle(relay.Take(now + kSecond)), bundle));
  bundle.SetSenderVersion(NodeId(2), 3);
  keeper.Received(now, bundle);
  Pass();
  EXPECT_EQ(applied.Of(NodeId(3)), 1);
}

TEST_F(VersionKeeperTest, TheRecordIsANoOpForTheRegistryAndIsRejectedWhenTruncated) {
  ReportAll(3, 2, 1);
  const std::string payload = EncodeClusterVersion(applied);
  std::vector<mvcc::MetaWrite> rows;
  EXPECT_EQ(Registry().Apply(Index(1), payload, rows).refused, "");
  EXPECT_TRUE(rows.empty());
  for (std::size_t size = 0; size < payload.size(); ++size) {
    EXPECT_FALSE(DecodeClusterVersion(payload.substr(0, size), applied));
  }
}

TEST_F(VersionKeeperTest, AnUnverifiedNodeIsRecordedThroughRelaysAndTerms) {
  ReportAll(3, 3, 3);
  RenewBundle bundle{{}, {members[3]}};
  bundle.SetSenderVersion(NodeId(4), 3, /*unverified=*/true);
  const Registry registry;
  RegistryRenewer relay(registry);
  relay.Received(now, bundle);
  ASSERT_TRUE(DecodeRenewBundle(EncodeRenewBundle(relay.Take(now + kSecond)), bundle));
  keeper.Received(now, bundle);
  EXPECT_TRUE(Pass());
  keeper = VersionKeeper(NodeId(1), Term(2));
  EXPECT_TRUE(Pass());
  EXPECT_EQ(applied.unverified, std::set<NodeId>{NodeId(4)});
  ReportAll(3, 3, 3);
  EXPECT_TRUE(applied.unverified.empty());
}

TEST_F(VersionKeeperTest, ARestartAmongThousandsOfProxiesLogsAFewBytes) {
  for (std::uint64_t id = 5; id <= 5000; ++id) {
    Add("p", NodeRole::kProxy);
    Report(id, kOwnVersion);
  }
  ReportAllCurrent();
  EXPECT_FALSE(Pass());
  members.erase(members.begin() + 3);
  keeper.NodeChanged(NodeId(4));
  EXPECT_FALSE(Join(NodeRole::kProxy, kOwnVersion));
  EXPECT_LT(last.size(), 40U);
  EXPECT_EQ(applied.nodes.size(), 5000U);
  EXPECT_FALSE(applied.Find(NodeId(4)));
  EXPECT_FALSE(Pass());
  keeper = VersionKeeper(NodeId(1), Term(2));
  EXPECT_TRUE(Pass() && LastIsComplete());
  EXPECT_EQ(applied.Current(), kOwnVersion);
}

TEST_F(VersionKeeperTest, ADowngradeOrAHigherStorageVersionNeedsCompleteRecords) {
  ReportAllCurrent();
  keeper.SetDowngrade(kPreviousVersion);
  EXPECT_TRUE(Pass() && LastIsComplete());
  EXPECT_TRUE(Join(NodeRole::kProxy, kOwnVersion));
  keeper.SetDowngrade(0);
  EXPECT_TRUE(Pass() && LastIsComplete());
  EXPECT_FALSE(Join(NodeRole::kProxy, kOwnVersion));
  applied.storage = kAuthVersion;
  keeper.Changed();
  EXPECT_TRUE(Pass() && LastIsComplete());
}

TEST_F(VersionKeeperTest, ADeltaThatIsOutOfDateWhenAppliedIsCorrected) {
  ReportAllCurrent();
  keeper.Received(now, {{{NodeId(4), 1, 0, kOwnVersion, /*unverified=*/true}}, {}});
  EXPECT_TRUE(Pass(/*commit=*/false));
  Report(4, kOwnVersion);
  EXPECT_FALSE(Pass());
  Commit(last);
  EXPECT_EQ(applied.unverified, std::set<NodeId>{NodeId(4)});
  EXPECT_TRUE(Pass());
  EXPECT_TRUE(applied.unverified.empty());
}

TEST_F(VersionKeeperTest, TheReportOfANodeThatNeverRegistersExpires) {
  ReportAllCurrent();
  Report(5, kOwnVersion);
  EXPECT_FALSE(Pass());
  now += 10 * kSecond;
  keeper.Changed();
  EXPECT_FALSE(Pass());
  Add("p5", NodeRole::kProxy);
  keeper.NodeChanged(NodeId(5));
  EXPECT_TRUE(Pass());
  EXPECT_EQ(applied.Find(NodeId(5)), NodeVersion());
}

TEST(VersionDelta, HasFixedBytesThatLeaveTheRegistryUnchanged) {
  const VersionDelta delta{{NodeId(1), NodeVersion{16, true}}, {NodeId(2), std::nullopt}};
  const std::string payload = EncodeVersionDelta(delta);
  EXPECT_EQ(payload, EncodeRegistryChange(RegistryExpire{NodeId(0), 1}) +
                         std::string("\x3a\x16\1\0\0\0\0\0\0\0\x10\0\3\2\0\0\0\0\0\0\0\0\0\0", 24));
  std::vector<mvcc::MetaWrite> rows;
  EXPECT_EQ(Registry().Apply(Index(1), payload, rows).refused, "");
  EXPECT_TRUE(rows.empty());
  VersionDelta read;
  EXPECT_TRUE(DecodeVersionDelta(payload, read) && read == delta);
  for (std::size_t size = 0; size < payload.size(); ++size) {
    EXPECT_FALSE(DecodeVersionDelta(payload.substr(0, size), read));
  }
}

}  // namespace
}  // namespace coppice::voter
