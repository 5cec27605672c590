#include "voter/membership/cluster.h"

#include <gtest/gtest.h>

#include "common/io/testing/memory_disk.h"
#include "common/process/data_dir/joined_file.h"
#include "common/process/data_dir/restored.h"
#include "voter/bootstrap/initial_flags.h"
#include "voter/membership/directories.h"
#include "voter/wal/wal.h"

namespace coppice::voter {
namespace {

class VoterIdentityTest : public testing::Test {
 protected:
  static constexpr const char* kMember = "d/member";

  void SetUp() override {
    options_.data_dir = "d";
    options_.flags.name = "a";
    options_.advertise_peer_urls = {{"a", 1}};
    ASSERT_TRUE(disk_.CreateDirectories(kMember).ok());
    ASSERT_TRUE(SetInitialCluster("a=http://a:1,b=http://b:1,c=http://c:1").ok());
  }
  Status SetInitialCluster(std::string_view text) {
    options_.initial_cluster.clear();
    return ApplyInitialFlags(text, disk_, options_);
  }
  Cluster Current() { return ClusterOf(options_, disk_).value(); }
  Cluster Record() {
    Cluster cluster = Current();
    EXPECT_TRUE(RecordIdentity(disk_, kMember, cluster).ok());
    return cluster;
  }
  Cluster CreateLogOnly() {
    Cluster cluster = Current();
    wal::Recovered recovered;
    const wal::WalOptions owner{.cluster_id = cluster.id, .node_id = cluster.self.value()};
    const auto ignore = [](const EntryPtr&) {};
    EXPECT_TRUE(wal::Wal::Open(disk_, "d/member/wal", owner, ignore, recovered).ok());
    return cluster;
  }

  VoterOptions options_;
  io::MemoryDisk disk_;
};

TEST_F(VoterIdentityTest, InitialFlagsCountAndAreValidatedAtTheFirstStartOnly) {
  const Cluster first = Current();
  const auto wrong = {"nonsense", "b=http://b:1", "a=http://a:2", "a=http://a:1,b=http://a:1"};
  for (const char* text : wrong) EXPECT_FALSE(SetInitialCluster(text).ok()) << text;
  ASSERT_TRUE(RecordIdentity(disk_, kMember, first).ok());
  for (const char* text : wrong) {
    ASSERT_TRUE(SetInitialCluster(text).ok()) << text;
    EXPECT_EQ(Current().id, first.id);
    EXPECT_EQ(Current().self, first.self);
    EXPECT_EQ(Current().members, first.members);
  }
}

TEST_F(VoterIdentityTest, SwitchingTheFlagsToHttpsUpdatesTheFoundersUrls) {
  const Cluster first = Record();
  ASSERT_TRUE(SetInitialCluster("a=https://a:1,b=https://b:1,c=https://c:1").ok());
  EXPECT_EQ(Record().id, first.id);
  ASSERT_TRUE(SetInitialCluster("").ok());
  EXPECT_EQ(Current().members.Find(first.self)->peer_urls.front(), "https://a:1");
}

TEST_F(VoterIdentityTest, AFounderCanJoinAsANewMemberOnlyUntilItIsAdmitted) {
  const Cluster first = Record();
  auto directories = Directories::Make(disk_, kMember, {first.id, first.self}, 9).value();
  options_.joins = true;
  EXPECT_TRUE(HasToJoin(options_, disk_).value());
  ASSERT_TRUE(directories.SetStage(Directories::Stage::kAdmitted).ok());
  EXPECT_FALSE(HasToJoin(options_, disk_).value());
}

TEST_F(VoterIdentityTest, AnInterruptedJoinDoesNotBecomeAClusterOfOne) {
  ASSERT_TRUE(process::SaveJoined(disk_, kMember, {9, 0, NodeId(), {}}).ok());
  ASSERT_TRUE(SetInitialCluster("").ok());
  EXPECT_EQ(ClusterOf(options_, disk_).status().code(), StatusCode::kFailedPrecondition);
}

TEST_F(VoterIdentityTest, ARestoredDirectoryBecomesTheNamedMemberAndNeverJoins) {
  ASSERT_TRUE(process::Restored::Make(disk_, kMember, 7).ok());
  const Cluster restored = Record();
  options_.flags.name = "b";
  options_.joins = true;
  ASSERT_TRUE(SetInitialCluster("").ok());
  EXPECT_FALSE(HasToJoin(options_, disk_).value());
  EXPECT_EQ(Current().id, restored.id);
  EXPECT_EQ(restored.Find(Current().self)->name, "b");
}

TEST_F(VoterIdentityTest, ASingleVoterWithOnlyALogKeepsItsIds) {
  ASSERT_TRUE(SetInitialCluster("").ok());
  const Cluster first = CreateLogOnly();
  options_.cluster_token = "another";
  EXPECT_EQ(Current().id, first.id);
  EXPECT_EQ(Current().self, first.self);
}

TEST_F(VoterIdentityTest, OneOfThreeWithOnlyALogIsRefused) {
  CreateLogOnly();
  ASSERT_TRUE(SetInitialCluster("").ok());
  EXPECT_EQ(ClusterOf(options_, disk_).status(), Directories::MissingFrom(kMember));
}

}  // namespace
}  // namespace coppice::voter
