#include "common/rpc/receive_windows.h"

#include <gtest/gtest.h>

#include <list>

namespace coppice::rpc {
namespace {

class ReceiveWindowsTest : public testing::Test {
 protected:
  ReceiveWindowsTest() { budget_.inbound().senders = 1000; }

  Budget budget_{64U << 20};
  ReceiveWindows windows_{&budget_};
  ReceiveWindows::Load load_{.account_max = 8U << 20, .received = kStreamWindow};
};

TEST_F(ReceiveWindowsTest, InACrowdStreamsAreThrottledBeforeTheFirstRefill) {
  EXPECT_EQ(windows_.Refill(load_, kStreamWindow), 0U);
  load_.queued = 20'000;
  EXPECT_TRUE(windows_.AdjustStream(load_, 0, false));
  EXPECT_EQ(windows_.stream(), ReceiveWindows::kThrottled);
  EXPECT_EQ(windows_.Refill(load_, kStreamWindow - load_.queued), 0U);
  EXPECT_EQ(windows_.Refill(load_, 0), kStreamWindow);
  load_.queued = 0;
  load_.uploads_wait = true;
  EXPECT_FALSE(windows_.AdjustStream(load_, 0, true));
  load_.uploads_wait = false;
  EXPECT_TRUE(windows_.AdjustStream(load_, 0, true));
}

TEST_F(ReceiveWindowsTest, AnAdmittedRequestGetsItsCreditAtOnceAndCanceledOnesAddNone) {
  load_.arriving = 1'000'000;
  windows_.OnAdmitted(load_.arriving);
  EXPECT_EQ(windows_.Refill(load_, kStreamWindow), load_.arriving);
  windows_.OnAdmitted(load_.arriving);
  EXPECT_EQ(windows_.Refill(load_, kStreamWindow + load_.arriving), 0U);
}

TEST_F(ReceiveWindowsTest, CreditIsHonoredUntilTheBudgetIsFarExceeded) {
  budget_.inbound().senders = 0;
  windows_.AdjustStream(load_, 0, true);
  const std::size_t credit = windows_.Refill(load_, 0);
  load_.account_max = 64U << 10;
  budget_.Add(2 * budget_.limit());
  EXPECT_GT(windows_.QueuedMax(load_), credit);
  budget_.Add(2 * budget_.limit());
  EXPECT_LT(windows_.QueuedMax(load_), 128U << 10);
}

TEST_F(ReceiveWindowsTest, IdleConnectionsTakeNoShareAndHoldLittleCredit) {
  budget_.inbound().senders = 0;
  std::list<ReceiveWindows> idle;
  std::size_t credit = 0;
  for (int i = 0; i < 300; ++i) credit += idle.emplace_back(&budget_).Refill({}, kStreamWindow);
  EXPECT_LE(credit, budget_.limit() / 8);
  ReceiveWindows writer(&budget_);
  load_.queued = 30'000;
  EXPECT_FALSE(writer.AdjustStream(load_, 0, true));
  EXPECT_EQ(writer.Refill(load_, 0), budget_.limit() / 16);
}

TEST_F(ReceiveWindowsTest, FormerSendersTakeNoShareAndTheirUsableCreditIsBounded) {
  budget_.inbound().senders = 0;
  const std::size_t share = budget_.limit() / 16;
  const std::size_t before = budget_.inbound().idle_credit;
  std::list<ReceiveWindows> former;
  std::size_t usable = 0;
  for (int i = 0; i < 300; ++i) {
    ReceiveWindows& windows = former.emplace_back(&budget_);
    windows.AdjustStream(load_, 0, true);
    ASSERT_EQ(windows.Refill(load_, 0), share);
    EXPECT_FALSE(windows.Tick(load_.received, share));
    windows.Tick(load_.received, share);
    windows.AdjustStream(load_, share, true);
    if (windows.stream() != ReceiveWindows::kThrottled) usable += share;
  }
  EXPECT_LE(usable, budget_.limit() / 4);
  EXPECT_EQ(former.front().stream(), kStreamWindow);
  load_.received *= 2;
  former.back().AdjustStream(load_, share, true);
  EXPECT_EQ(former.back().stream(), kStreamWindow);
  former.clear();
  EXPECT_EQ(budget_.inbound().idle_credit, before);
  EXPECT_EQ(budget_.inbound().senders, 0U);
}

}  // namespace
}  // namespace coppice::rpc
