#include "common/node/reads/turn_budget.h"

#include <gtest/gtest.h>

#include "common/node/testing/test_client.h"

namespace coppice::node {
namespace {

class TurnBudgetTest : public testing::Test {
 protected:
  TurnBudgetTest() {
    loop_.DriveWake();
    EXPECT_FALSE(budget_.Exhausted());
  }

  GivenClock clock_;
  io::Loop loop_{"test", clock_};
  Tuning tuning_;
  TurnBudget budget_{loop_, tuning_};
};

TEST_F(TurnBudgetTest, IsExhaustedFromItsDeadlineUntilTheNextTurn) {
  clock_.now += tuning_.reads_per_turn - 1;
  budget_.Spend(1'000'000);
  EXPECT_FALSE(budget_.Exhausted());
  ++clock_.now;
  budget_.Spend(1'000'000);
  EXPECT_TRUE(budget_.Exhausted());
  EXPECT_TRUE(budget_.Exhausted());
  loop_.DriveTurn([] {});
  loop_.DriveWake();
  EXPECT_FALSE(budget_.Exhausted());
}

TEST_F(TurnBudgetTest, ReadsTheClockOnlyAfterEnoughWorkSinceTheLastTime) {
  budget_.Spend(1000);
  EXPECT_FALSE(budget_.Exhausted());
  clock_.now += kSecond;
  budget_.Spend(500);
  EXPECT_FALSE(budget_.Exhausted());
  budget_.Spend(500);
  EXPECT_TRUE(budget_.Exhausted());
}

}  // namespace
}  // namespace coppice::node
