#include "common/node/core/wait_tracker.h"

#include <gtest/gtest.h>

namespace coppice::node {
namespace {

TEST(WaitTracker, QuickRoundsThatFollowEachOtherAreNoWait) {
  WaitTracker waits;
  for (Time now = 0; now < kSecond; now += kMillisecond) {
    waits.Set(now, WaitPath::kReads, WaitStage::kRound, static_cast<std::uint64_t>(now));
  }
  EXPECT_TRUE(waits.Report(kSecond).empty());
}

TEST(WaitTracker, ARequestGetsTheWaitsOfItsOwnPathAndTime) {
  WaitTracker waits;
  waits.Set(kSecond, WaitPath::kWrites, WaitStage::kLogSync);
  waits.Set(3 * kSecond, WaitPath::kWrites, WaitStage::kReplication);
  EXPECT_EQ(
      waits.Explain(load::Gaps(WaitStage::kPause), WaitPath::kWrites, 2 * kSecond, 5 * kSecond),
      (load::Delays{{WaitStage::kLogSync, {}, kSecond},
                    {WaitStage::kReplication, {}, 2 * kSecond}}));
  EXPECT_TRUE(
      waits.Explain(load::Gaps(WaitStage::kPause), WaitPath::kReads, 2 * kSecond, 5 * kSecond)
          .empty());
  EXPECT_EQ(
      waits.Report(6 * kSecond),
      (std::vector<Wait>{{WaitStage::kReplication, WaitPath::kWrites, -3 * kSecond, 0, true}}));
}

TEST(WaitTracker, ApplyThatBlocksTheLoopIsNotBlamedOnTheRound) {
  WaitTracker waits;
  waits.Set(kSecond, WaitPath::kReads, WaitStage::kRound);
  waits.Set(kSecond, WaitPath::kAll, WaitStage::kApply);
  waits.Set(2 * kSecond, WaitPath::kAll, WaitStage::kNone);
  EXPECT_EQ(waits.unblocked_at(), 2 * kSecond);
  EXPECT_EQ(waits.Explain(load::Gaps(WaitStage::kPause), WaitPath::kReads, kSecond, 2 * kSecond),
            (load::Delays{{WaitStage::kApply, {}, kSecond}}));
}

TEST(WaitTracker, APausedNodeDoesNotBlameTheRound) {
  WaitTracker waits;
  load::Gaps pauses(WaitStage::kPause);
  waits.Set(kSecond, WaitPath::kReads, WaitStage::kRound);
  pauses.Seen(2 * kSecond);
  EXPECT_EQ(waits.Explain(pauses, WaitPath::kReads, kSecond, 5 * kSecond),
            (load::Delays{{WaitStage::kPause, {}, 3 * kSecond}, {WaitStage::kRound, {}, kSecond}}));
}

}  // namespace
}  // namespace coppice::node
