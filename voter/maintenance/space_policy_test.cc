#include "voter/maintenance/space_policy.h"

#include <gtest/gtest.h>

#include <array>

namespace coppice::voter {
namespace {

class SpacePolicyTest : public testing::Test {
 protected:
  using Condition = raft::Condition;

  // Steps for so long, and applies the alarms.
  SpacePolicy::Output Pass(Micros time) {
    SpacePolicy::Output output;
    for (const Time end = now_ + time; now_ < end; now_ += 100 * kMillisecond) {
      output = policy_.Step(now_, input_);
      if (!output.alarm) continue;
      const bool of_quorum = output.alarm->member == kQuorumAlarmId;
      (of_quorum ? input_.quorum_alarm : input_.quota_alarm) = output.alarm->activate;
    }
    return output;
  }
  bool AlarmAfter(Micros time) {
    Pass(time);
    return input_.quorum_alarm;
  }

  Time now_ = 0;
  raft::Configuration voters_{{NodeId(1), NodeId(2), NodeId(3)}, {}, {}};
  std::array<std::optional<Condition>, 2> others_{Condition::kHealthy, Condition::kHealthy};
  SpacePolicy::Input input_{.leader = SpacePolicy::Leader::kSelf,
                            .configuration = &voters_,
                            .condition_of = [this](NodeId id) { return others_[id.value() - 2]; }};
  SpacePolicy policy_{NodeId(1), kSecond};
};

TEST_F(SpacePolicyTest, TheAlarmLastsWhileNoQuorumHasRoom) {
  others_[0] = Condition::kOutOfSpace;
  EXPECT_FALSE(AlarmAfter(5 * kSecond));
  others_[1] = Condition::kShortOfSpace;
  EXPECT_TRUE(AlarmAfter(1));
  others_[1].reset();
  EXPECT_TRUE(AlarmAfter(5 * kSecond));
  others_[1] = Condition::kHealthy;
  EXPECT_FALSE(AlarmAfter(2 * kSecond));
}

TEST_F(SpacePolicyTest, OtherFaultsRaiseNoAlarm) {
  input_.own = Condition::kLowOnDisk;
  others_ = {Condition::kStuck, std::nullopt};
  EXPECT_FALSE(AlarmAfter(5 * kSecond));
}

TEST_F(SpacePolicyTest, AShortLeaderYieldsOnlyToAVoterThatStaysHealthy) {
  input_.own = Condition::kShortOfSpace;
  EXPECT_EQ(Pass(kSecond / 2).report, Condition::kHealthy);
  EXPECT_EQ(Pass(kSecond).report, Condition::kShortOfSpace);
}

TEST_F(SpacePolicyTest, AShortLeaderHoldsWritesOnlyBriefly) {
  input_.own = Condition::kShortOfSpace;
  EXPECT_TRUE(Pass(1).holds_writes);
  EXPECT_FALSE(Pass(kSecond).holds_writes);
}

TEST_F(SpacePolicyTest, OneVoterAlwaysApplies) {
  input_.own = Condition::kOutOfSpace;
  others_ = {Condition::kShortOfSpace, Condition::kOutOfSpace};
  EXPECT_TRUE(Pass(1).keeps_memory_limit);
  others_[0] = Condition::kOutOfSpace;
  EXPECT_FALSE(Pass(1).keeps_memory_limit);
}

TEST_F(SpacePolicyTest, TheQuotaAlarmIsRepeatedRarelyAndNeverCleared) {
  input_.over_quota = true;
  int requests = 0;
  for (; now_ < 20 * kSecond; now_ += kMillisecond)
    requests += policy_.Step(now_, input_).alarm ? 1 : 0;
  EXPECT_EQ(requests, 5);
  Pass(10 * kSecond);
  input_.over_quota = false;
  Pass(10 * kSecond);
  EXPECT_TRUE(input_.quota_alarm);
}

TEST_F(SpacePolicyTest, AFollowerLeavesTheQuorumsAlarmToTheLeader) {
  input_.own = Condition::kShortOfSpace;
  input_.leader = SpacePolicy::Leader::kOther;
  EXPECT_FALSE(AlarmAfter(kSecond));
}

}  // namespace
}  // namespace coppice::voter
