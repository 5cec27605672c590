#include "voter/slow_leader.h"

#include <gtest/gtest.h>

#include <vector>

namespace coppice::voter {
namespace {

struct SlowLeaderTest : testing::Test {
  using HandOver = node::LagVerdict::HandOver;
  // Returns the seconds, from now, of the attempts in that time.
  std::vector<int> Attempts(int seconds, HandOver verdict) {
    std::vector<int> attempts;
    for (int second = 0; second < seconds; ++second, now += kSecond) {
      if (!leader.MayHandOver(now, verdict)) continue;
      leader.Attempted(now);
      attempts.push_back(second);
    }
    return attempts;
  }

  SlowLeader leader{kSecond};
  Time now = 100 * kSecond;
};

TEST_F(SlowLeaderTest, WaitsLongerAfterEachAttemptUntilAQuietPeriod) {
  EXPECT_EQ(Attempts(700, HandOver::kAfterBackoff),
            (std::vector<int>{0, 10, 30, 70, 150, 310, 610}));
  EXPECT_TRUE(Attempts(600, HandOver::kNo).empty());
  EXPECT_EQ(Attempts(20, HandOver::kAfterBackoff), (std::vector<int>{0, 10}));
}

TEST_F(SlowLeaderTest, OnlyALeaderThatWasAppointedKeepsWaiting) {
  Attempts(11, HandOver::kAfterBackoff);
  leader.Elected(/*appointed=*/true);
  EXPECT_TRUE(Attempts(5, HandOver::kAfterBackoff).empty());
  leader.Elected(/*appointed=*/false);
  EXPECT_EQ(Attempts(41, HandOver::kAfterBackoff), (std::vector<int>{0, 40}));
}

TEST_F(SlowLeaderTest, AnUrgentHandOverWaitsOnlyForTheLastOne) {
  Attempts(1, HandOver::kAfterBackoff);
  EXPECT_EQ(Attempts(5, HandOver::kAtOnce), (std::vector<int>{1, 3}));
}

}  // namespace
}  // namespace coppice::voter
