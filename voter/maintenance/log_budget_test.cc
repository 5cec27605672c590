#include "voter/maintenance/log_budget.h"

#include <gtest/gtest.h>

namespace coppice::voter {
namespace {

constexpr std::uint64_t kLogMiB = 1U << 20;

class LogBudgetTest : public testing::Test {
 protected:
  std::optional<LogBudget::Drop> Step(std::uint64_t last, std::uint64_t log_mib,
                                      std::uint64_t free_mib) {
    return budget_.Step(
        0, {Index(last), Index(last - 1), Index(last - 10), log_mib * kLogMiB, free_mib * kLogMiB});
  }
  LogBudget budget_{{1000, 256 * kLogMiB, 2048 * kLogMiB}};
};

TEST_F(LogBudgetTest, KeepsTheConfiguredEntriesWithinTheLimit) {
  EXPECT_FALSE(Step(500, 1000, 9000));
  EXPECT_EQ(Step(1500, 1000, 9000).value().through, Index(500));
}

TEST_F(LogBudgetTest, DropsFlushedEntriesBeyondHalfTheQuota) {
  const LogBudget::Drop drop = Step(500, 1100, 9000).value();
  EXPECT_EQ(drop.through, Index(490));
  EXPECT_EQ(drop.bytes_kept, 1024 * kLogMiB);
}

TEST_F(LogBudgetTest, YieldsToTheDiskAndAsksForAFlushIfThatIsNotEnough) {
  EXPECT_EQ(Step(500, 300, 284).value().bytes_kept, 200 * kLogMiB);
  EXPECT_EQ(budget_.flush_through(), Index(0));
  EXPECT_EQ(Step(500, 200, 0).value().bytes_kept, 0U);
  EXPECT_EQ(budget_.flush_through(), Index(499));
}

}  // namespace
}  // namespace coppice::voter
