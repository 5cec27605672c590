#include "common/rpc/receive_windows.h"

#include <gtest/gtest.h>

namespace coppice::rpc {
namespace {

class ReceiveWindowsTest : public testing::Test {
 protected:
  Budget budget_{64U << 20};
  ReceiveWindows windows_{&budget_};
  ReceiveWindows::Load load_{.account_max = 8U << 20, .connections = 1000};
};

TEST_F(ReceiveWindowsTest, InACrowdStreamsAreThrottledBeforeTheFirstRefill) {
  EXPECT_EQ(windows_.Refill(load_, kStreamWindow), 0U);
  load_.queued = 20'000;
  EXPECT_TRUE(windows_.AdjustStream(load_, false));
  EXPECT_EQ(windows_.stream(), ReceiveWindows::kThrottled);
  EXPECT_EQ(windows_.Refill(load_, kStreamWindow - load_.queued), 0U);
  EXPECT_EQ(windows_.Refill(load_, 0), kStreamWindow);
  load_.queued = 0;
  load_.uploads_wait = true;
  EXPECT_FALSE(windows_.AdjustStream(load_, true));
  load_.uploads_wait = false;
  EXPECT_TRUE(windows_.AdjustStream(load_, true));
}

TEST_F(ReceiveWindowsTest, AnAdmittedRequestGetsItsCreditAtOnceAndCanceledOnesAddNone) {
  load_.arriving = 1'000'000;
  windows_.OnAdmitted(load_.arriving);
  EXPECT_EQ(windows_.Refill(load_, kStreamWindow), load_.arriving);
  windows_.OnAdmitted(load_.arriving);
  EXPECT_EQ(windows_.Refill(load_, kStreamWindow + load_.arriving), 0U);
}

TEST_F(ReceiveWindowsTest, CreditIsHonoredUntilTheBudgetIsFarExceeded) {
  load_.connections = 1;
  const std::size_t credit = windows_.Refill(load_, 0);
  load_.account_max = 64U << 10;
  budget_.Add(2 * budget_.limit());
  EXPECT_GT(windows_.QueuedMax(load_), credit);
  budget_.Add(2 * budget_.limit());
  EXPECT_LT(windows_.QueuedMax(load_), 128U << 10);
}

}  // namespace
}  // namespace coppice::rpc
