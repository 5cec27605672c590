#include "common/node/core/join_progress.h"

#include <gtest/gtest.h>

namespace coppice::node {
namespace {

class JoinProgressTest : public testing::Test {
 protected:
  using Phase = SnapshotProgress::Phase;

  // Returns the text after so many seconds at these rates.
  std::string After(int seconds, std::uint64_t done_per_s, std::uint64_t total_per_s = 0) {
    for (int i = 0; i < seconds; ++i) {
      progress_.done += done_per_s;
      progress_.total += total_per_s;
      if (join_.Step(now_ += kSecond, progress_).log) ++logged_;
    }
    return join_.text();
  }

  SnapshotProgress progress_{Phase::kReceiving, "a:1", 0, 1000U << 20};
  JoinProgress join_;
  Time now_ = 0;
  int logged_ = 0;
};

TEST_F(JoinProgressTest, TheEstimateFollowsTheRecentRate) {
  const std::string begin = "joining: receiving a snapshot from a:1, ";
  EXPECT_EQ(After(1, 10U << 20), begin + "1% of 1000MiB");
  EXPECT_EQ(After(39, 10U << 20), begin + "40% of 1000MiB, about 60 s left");
  EXPECT_EQ(After(60, 1U << 20), begin + "46% of 1000MiB, about 9 min left");
  EXPECT_EQ(After(20, 0), begin + "46% of 1000MiB, not advancing");
  EXPECT_EQ(logged_, 12);
  progress_.done = 0;
  EXPECT_EQ(After(2, 100U << 20), begin + "20% of 1000MiB, about 8 s left");
}

TEST_F(JoinProgressTest, TheEstimateBeginsWhenTheSizeIsKnown) {
  progress_.total = 0;
  After(1, 0);
  progress_.total = 100U << 20;
  EXPECT_TRUE(After(2, 10U << 20).ends_with("about 8 s left"));
}

TEST_F(JoinProgressTest, AReplayAllowsForNewEntries) {
  progress_ = {Phase::kReplaying, "", 0, 1000};
  EXPECT_EQ(After(5, 300, 200), "joining: replaying the log, 75% of 2000 entries, about 5 s left");
  EXPECT_EQ(After(20, 100, 250),
            "joining: replaying the log, 50% of 7000 entries, not catching up");
}

TEST_F(JoinProgressTest, AnUnknownTotalHasNoEstimate) {
  progress_.total = 0;
  EXPECT_EQ(After(9, 1U << 20), "joining: receiving a snapshot from a:1, 9MiB");
}

TEST_F(JoinProgressTest, ShowsAProblemSafelyAndEndsAtOnce) {
  progress_ = {.phase = Phase::kChoosingSource, .problem = "\"a\"\n\xff is full"};
  EXPECT_EQ(After(1, 0), "joining: looking for a snapshot source; 'a'?? is full");
  EXPECT_TRUE(join_.Step(now_, {}).changed);
  EXPECT_EQ(join_.text(), "");
}

}  // namespace
}  // namespace coppice::node
