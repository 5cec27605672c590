#include "client/ctl/history/space_budget.h"

#include <gtest/gtest.h>

#include <vector>

namespace coppice::ctl {
namespace {

TEST(SpaceBudget, AWriteCountsUntilEtcdCommitsAfterApplyingIt) {
  SpaceBudget budget(0);
  budget.Observe(0, {.size = 100, .applied = 4});
  budget.Charge(50, 5);
  budget.Observe(1, {.size = 110, .applied = 4});
  budget.Observe(2, {.size = 120, .applied = 5});
  budget.Observe(3600 * kSecond, {.size = 120, .applied = 5});
  EXPECT_EQ(budget.unreported(), 50);
  budget.Charge(7, 6);
  budget.Observe(3601 * kSecond, {.size = 120, .in_use = 30, .applied = 6});
  EXPECT_EQ(budget.unreported(), 7);
}

TEST(SpaceBudget, AKnownLagCountsFromWhenTheMemberAppliedTheWrite) {
  SpaceBudget budget(0);
  budget.Observe(0, {.applied = 4, .lag = 10});
  budget.Charge(50, 5);
  budget.Observe(100, {.size = 1, .applied = 4, .lag = 10});
  budget.Observe(200, {.size = 2, .applied = 5, .lag = 10});
  budget.Observe(209, {.size = 3, .applied = 5, .lag = 10});
  EXPECT_EQ(budget.unreported(), 50);
  budget.Observe(210, {.size = 3, .applied = 5, .lag = 10});
  EXPECT_EQ(budget.unreported(), 0);
}

TEST(SpaceBudget, TheLastTwoPercentAreLeftEvenIfPagesAreFree) {
  const std::vector<KeyRepair> batch(1, {.key = "k"});
  SpaceBudget budget(0);
  budget.Observe(0, {.limit = 100 << 20, .size = 97 << 20});
  EXPECT_TRUE(budget.Fits(batch));
  budget.Charge(2 << 20, 5);
  EXPECT_FALSE(budget.Fits(batch));
  budget.Observe(1, {.limit = 100 << 20, .size = (98 << 20) + 1});
  EXPECT_EQ(budget.Headroom(), 0);
}

TEST(SpaceBudget, ALeafHoldsTheFourLargestPendingRows) {
  std::vector<KeyRepair> plan(7, {.key = "k", .value = {0, 9}});
  plan[0].value.bytes = plan[6].value.bytes = 999;
  plan[0].state = KeyRepair::State::kChanged;
  EXPECT_EQ(LargestLeafBytes(plan), 1030);
}

}  // namespace
}  // namespace coppice::ctl
