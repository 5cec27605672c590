#include "common/node/core/erase_pace.h"

#include <gtest/gtest.h>

namespace coppice::node {
namespace {

constexpr Micros kSlice = 500;  // what one costs

// A thread that erases when its pace says so, and does other work for a share of the time.
class ThreadTest : public testing::Test {
 protected:
  // Erases for `time`, of which others want `others`; returns the share of it that was erased in.
  double EraseFor(Micros time, double others, double share_min = 0) {
    const Time end = now_ + time;
    Micros erased = 0;
    while (now_ < end) {
      if (pace_.next() > now_) {
        Pass(std::min(pace_.next(), end) - now_, others);
        continue;
      }
      const EraseSlice::Moment began{now_, cpu_};
      now_ += kSlice;
      cpu_ += kSlice;
      erased += kSlice;
      pace_.Erased({began, {now_, cpu_}}, share_min);
      // What came for the loop meanwhile.
      Pass(static_cast<Micros>(kSlice * others / (1 - others)), 1);
    }
    return static_cast<double>(erased) / static_cast<double>(time);
  }
  void Pass(Micros time, double busy) {
    now_ += time;
    cpu_ += static_cast<Micros>(static_cast<double>(time) * busy);
  }

  ErasePace pace_;
  Time now_ = 5 * kSecond;
  Micros cpu_ = kSecond;
};

TEST_F(ThreadTest, AnIdleThreadErasesAllTheTime) {
  EXPECT_GT(EraseFor(kSecond, 0), 0.95);
  EXPECT_GT(EraseFor(kSecond, 0.02), 0.9);
}

TEST_F(ThreadTest, ABusyThreadLeavesItsTimeToClients) {
  EXPECT_LT(EraseFor(kSecond, 0.2), 0.03);
  EXPECT_GT(EraseFor(kSecond, 0.2), 0.01);
}

TEST_F(ThreadTest, ItFollowsTheLoadWithinASecond) {
  EraseFor(kSecond, 0.3);
  EraseFor(kSecond, 0);
  EXPECT_GT(EraseFor(kSecond, 0), 0.9);
  EraseFor(kSecond, 0.3);
  EXPECT_LT(EraseFor(kSecond, 0.3), 0.05);
}

TEST_F(ThreadTest, OnAThreadThatIsAlwaysBusyItTakesMoreAndMore) {
  EraseFor(90 * kSecond, 0.4);
  EXPECT_GT(EraseFor(kSecond, 0.4), 0.12);
  EraseFor(600 * kSecond, 0.4);
  EXPECT_NEAR(EraseFor(10 * kSecond, 0.4), 0.5, 0.15);
}

TEST_F(ThreadTest, WhenItIsFinishedAnyTurnMayLookForMore) {
  EXPECT_EQ(pace_.next(), 0);
  EraseFor(kSecond, 0.4);
  EXPECT_GT(pace_.next(), now_);
  pace_.Finished();
  EXPECT_EQ(pace_.next(), 0);
}

// Other processes on the same CPU: the thread is ready, and does not run.
TEST_F(ThreadTest, AThreadThatHasToShareItsCpuGivesWay) {
  Micros erased = 0;
  const Time end = now_ + 2 * kSecond;
  while (now_ < end) {
    now_ = std::max(now_, pace_.next());
    const EraseSlice::Moment began{now_, cpu_};
    now_ += 3 * kSlice;
    cpu_ += kSlice;
    erased += kSlice;
    pace_.Erased({began, {now_, cpu_}});
  }
  EXPECT_LT(static_cast<double>(erased) / (2.0 * kSecond), 0.1);
}

TEST_F(ThreadTest, ABusyThreadErasesForTheShareThatMemoryNeeds) {
  EXPECT_NEAR(EraseFor(kSecond, 0.2, /*share_min=*/0.4), 0.4, 0.05);
}

class ErasePressureTest : public testing::Test {
 protected:
  // With an index that takes this share of its room.
  ErasePressure::Level At(double share) {
    const auto room = static_cast<double>(full_.Spare({}) - full_.margin_bytes);
    return pressure_.Step(plan_, {.index = static_cast<std::uint64_t>(share * room)});
  }

  const MemoryPlan full_ = PlanMemory({.limit = 1U << 30});
  MemoryPlan plan_ = full_;
  ErasePressure pressure_;
};

TEST_F(ErasePressureTest, ALargeSteadyStoreKeepsItsPace) {
  EXPECT_EQ(At(0.7).share_min, 0);
  EXPECT_LT(At(0.71).share_min, 0.02);
}

TEST_F(ErasePressureTest, ItRisesUntilHalfOfTheHeadroomIsGone) {
  At(0.2);
  EXPECT_NEAR(At(0.4).share_min, 0.25, 0.01);
  EXPECT_FALSE(At(0.59).skips_hash);
  EXPECT_EQ(At(0.61).share_min, 1);
  EXPECT_TRUE(At(0.61).skips_hash);
  EXPECT_EQ(At(0.1).share_min, 0);
  EXPECT_EQ(At(0.56).share_min, 1) << "it counts from the most headroom that it has seen";
}

TEST_F(ErasePressureTest, ItForgetsTheHeadroomOfAnEarlierBacklog) {
  At(0);
  pressure_.Finished();
  EXPECT_EQ(At(0.6).share_min, 0);
}

// Its compactions could never be compared with the other voters' otherwise.
TEST_F(ErasePressureTest, ANearlyFullStoreErasesAtOnceButStillHashes) {
  for (const double share : {0.9, 1.0, 1.5}) {
    pressure_.Finished();
    EXPECT_EQ(At(share).share_min, 1);
    EXPECT_FALSE(At(share).skips_hash);
  }
}

TEST_F(ErasePressureTest, ALoweredLimitRaisesIt) {
  At(0.2);
  plan_ = PlanMemory({.limit = 512U << 20});
  EXPECT_EQ(At(0.2).share_min, 1);
}

TEST_F(ErasePressureTest, ThereIsNoneWithoutALimit) {
  plan_ = {};
  At(0);
  EXPECT_LT(At(100).share_min, 1e-9);
}

}  // namespace
}  // namespace coppice::node
