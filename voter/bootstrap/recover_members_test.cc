#include "voter/bootstrap/recover_members.h"

#include <gtest/gtest.h>

#include "common/process/data_dir/initial_cluster.h"
#include "voter/bootstrap/new_cluster.h"
#include "voter/membership/member_rules.h"

namespace coppice::voter {
namespace {

class RecoverMembersTest : public testing::Test {
 protected:
  void RegisterInLog(const replica::Member& member) {
    replica::RegistryJoin join;
    join.registration.id = member.id;
    join.registration.name = member.name;
    join.registration.role = NodeRole::kVoter;
    join.registration.peer_urls = member.peer_urls;
    boot_.window.push_back(Entry::Make(Term(1), ++boot_.last_index, RecordKind::kControl,
                                       replica::EncodeRegistryChange(join)));
  }
  std::optional<replica::Membership> Recover(const std::vector<replica::Member>& hints = {}) {
    return RecoverMembers(three_.cluster_id, boot_, replica::Registry(), hints);
  }

  const process::Joined three_ =
      process::FounderIdentity({{"a", {"a", 1}}, {"b", {"b", 1}}, {"c", {"c", 1}}}, "t", "a");
  const process::Joined four_ = process::FounderIdentity(
      {{"a", {"a", 1}}, {"b", {"b", 1}}, {"c", {"c", 1}}, {"d", {"d", 1}}}, "t", "a");
  raft::BootState boot_;
};

TEST_F(RecoverMembersTest, FindsTheFoundersInALongerInitialCluster) {
  EXPECT_EQ(Recover(four_.members.members), three_.members);
}

TEST_F(RecoverMembersTest, NeverSettlesForSomeOfTheFounders) {
  for (const replica::Member& member : three_.members.members) {
    EXPECT_FALSE(Recover().has_value());
    RegisterInLog(member);
  }
  EXPECT_EQ(Recover(), three_.members);
}

TEST_F(RecoverMembersTest, UsesAConfigurationInTheLogOnlyIfItIsCommitted) {
  AppendMembers(four_.members, three_.self, boot_);
  EXPECT_FALSE(Recover().has_value());
  boot_.hard_state.commit = boot_.last_index;
  EXPECT_EQ(Recover(), four_.members);
}

TEST_F(RecoverMembersTest, PrefersTheConfigurationInTheStore) {
  boot_.configuration = ConfigurationOf(four_.members);
  EXPECT_EQ(Recover(three_.members.members), four_.members);
}

}  // namespace
}  // namespace coppice::voter
