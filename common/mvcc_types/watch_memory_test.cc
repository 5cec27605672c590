#include "common/mvcc_types/watch_memory.h"

#include <gtest/gtest.h>

namespace coppice::mvcc {
namespace {

using Claim = WatchMemory::Claim;

class WatchLimitTest : public testing::Test {
 protected:
  static constexpr std::uint64_t kLimit = 1U << 30;

  Budget held_{SIZE_MAX};
  Budget clients_{kLimit / 4};
  std::uint64_t data_ = 0;
  const WatchMemory memory_{held_, clients_, PlanMemory({.limit = kLimit}),
                            [this] { return data_; }};
};

TEST_F(WatchLimitTest, WatchesFillThreeQuartersOfAProcessAndLeaveTheBudgetAlone) {
  data_ = kLimit / 4;
  WatchMemory::Charge charge(&memory_, kLimit / 2 - (32U << 20));
  EXPECT_TRUE(memory_.Admits(0, Claim::kMany));
  EXPECT_EQ(clients_.used(), 0U);
  charge.Add(kLimit / 4);
  EXPECT_FALSE(memory_.Admits(0, Claim::kFew));
}

TEST_F(WatchLimitTest, TheReserveIsLeftToThoseThatMayUseIt) {
  {
    WatchMemory::Charge charge(&memory_, memory_.limit() - kLimit / 40);
    EXPECT_FALSE(memory_.Admits(0, Claim::kMany));
    EXPECT_TRUE(memory_.Admits(0, Claim::kResumed));
    data_ = kLimit / 16;
    EXPECT_TRUE(memory_.Admits(0, Claim::kResumed)) << "although the data has grown";
    charge.Add(kLimit / 40 + kLimit / 32 - 1000);
    EXPECT_FALSE(memory_.Admits(0, Claim::kResumed));
    EXPECT_TRUE(memory_.Admits(0, Claim::kFew));
    EXPECT_FALSE(memory_.Admits(2000, Claim::kFew));
  }
  EXPECT_EQ(held_.used(), 0U);
}

TEST_F(WatchLimitTest, DataAndClientsLowerTheLimitButNotToNothing) {
  const std::uint64_t idle = memory_.limit();
  data_ = 1000;
  clients_.Add(750);
  EXPECT_EQ(memory_.limit(), idle - 1500);
  clients_.Add(2 * kLimit);
  EXPECT_TRUE(memory_.Admits(0, Claim::kMany));
}

}  // namespace
}  // namespace coppice::mvcc
