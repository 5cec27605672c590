#include "common/node/core/crash_recovery.h"

#include <gtest/gtest.h>

namespace coppice::node {
namespace {

class CrashRecoveryTest : public testing::Test {
 protected:
  // Returns whether the node still withholds its data.
  bool Run(int seconds, const CrashRecovery::Input& input) {
    for (int i = 0; i < seconds; ++i) warnings += recovery.Step(now += kSecond, input) ? 1 : 0;
    return recovery.pending();
  }

  CrashRecovery recovery{Index(3), Index(9)};
  Time now = 0;
  int warnings = 0;
};

TEST_F(CrashRecoveryTest, WaitsForTheMarkWhileItHasASource) {
  EXPECT_TRUE(Run(60, {.applied = Index(8)}));
  EXPECT_FALSE(Run(1, {.applied = Index(9)}));
  EXPECT_EQ(warnings, 0);
}

TEST_F(CrashRecoveryTest, ARoundOverridesTheMark) {
  EXPECT_FALSE(Run(1, {.applied = Index(3), .had_round = true}));
}

TEST_F(CrashRecoveryTest, GivesUpAfterTenSecondsOfIsolationWithoutProgress) {
  EXPECT_TRUE(Run(9, {.applied = Index(3), .isolated = true}));
  EXPECT_TRUE(Run(9, {.applied = Index(4), .isolated = true}));
  EXPECT_TRUE(Run(1, {.applied = Index(4)}));
  EXPECT_FALSE(Run(3, {.applied = Index(4), .isolated = true}));
  EXPECT_EQ(warnings, 1);
  EXPECT_EQ(recovery.NextDeadline(), kNever);
}

TEST_F(CrashRecoveryTest, SuspendedTimeDoesNotCount) {
  EXPECT_TRUE(Run(1, {.applied = Index(3), .isolated = true}));
  now += 60 * kSecond;
  EXPECT_TRUE(Run(1, {.applied = Index(3), .isolated = true}));
}

}  // namespace
}  // namespace coppice::node
