#include "common/api/leader_monitor.h"

#include <gtest/gtest.h>

#include "common/api/errors.h"
#include "common/api/testing/driven_loop.h"
#include "common/api/testing/fake_call.h"

namespace coppice::api {
namespace {

class LeaderMonitorTest : public testing::Test {
 protected:
  LeaderMonitorTest() {
    call_.metadata_.flag = true;
    EXPECT_TRUE(monitor_.Add(call_));
  }

  DrivenLoop driver_;
  FakeCall call_;
  LeaderMonitor monitor_{driver_.loop(), 4 * kSecond};
};

TEST_F(LeaderMonitorTest, EndsACallAfterThreeElectionTimeoutsInARow) {
  for (int election = 0; election < 3; ++election) {
    monitor_.Update(true);
    monitor_.Update(false);
    driver_.Turn(11 * kSecond);
    EXPECT_FALSE(call_.finished_);
  }
  monitor_.Update(false);
  driver_.Turn(kSecond);
  EXPECT_EQ(call_.status_, ToStatus(EtcdError::kNoLeader));
}

TEST_F(LeaderMonitorTest, ALossThatIsDetectedLateLeavesHalfAnElectionTimeout) {
  monitor_.Update(false, driver_.loop().now() - 60 * kSecond);
  driver_.Turn(kSecond);
  EXPECT_FALSE(call_.finished_);
  driver_.Turn(kSecond);
  EXPECT_TRUE(call_.finished_);
}

TEST_F(LeaderMonitorTest, RefusesNewCallsAtOnceAndLeavesPlainAndRemovedOnesAlone) {
  FakeCall plain;
  FakeCall late;
  late.metadata_.flag = true;
  monitor_.Update(false);
  EXPECT_TRUE(monitor_.Add(plain));
  EXPECT_FALSE(monitor_.Add(late));
  EXPECT_EQ(late.status_, ToStatus(EtcdError::kNoLeader));
  monitor_.Remove(call_);
  driver_.Turn(60 * kSecond);
  EXPECT_FALSE(plain.finished_ || call_.finished_);
}

}  // namespace
}  // namespace coppice::api
