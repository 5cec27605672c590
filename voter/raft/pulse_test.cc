#include "voter/raft/pulse.h"

#include <gtest/gtest.h>

namespace coppice::raft {
namespace {

constexpr Micros kHeartbeat = 100 * kMillisecond;
constexpr Micros kTimeout = 1000 * kMillisecond;

class PulseTest : public testing::Test {
 protected:
  // The leader speaks every `interval`, for so long that it is known.
  void Hear(Micros interval) {
    for (const Time end = now + 25 * kSecond; now < end;) {
      Run(now + interval);
      pulse.Heard(now);
    }
  }
  // The follower is woken whenever it wants to be.
  void Run(Time until) {
    while (pulse.next() <= until) {
      now = pulse.next();
      pulse.Count(now);
    }
    now = until;
  }
  // How long the leader is silent before it counts as gone.
  Micros TimeToNotice() {
    const Time from = now;
    while (!pulse.stopped()) Run(pulse.next());
    return now - from;
  }

  Time now = 100 * kSecond;
  Pulse pulse{kHeartbeat, kTimeout};
};

TEST_F(PulseTest, ASilentLeaderIsNoticedAfterTwoAndAHalfHeartbeats) {
  pulse.Reset(now);
  Hear(kHeartbeat);
  EXPECT_FALSE(pulse.doubtful(now + 190 * kMillisecond));
  EXPECT_EQ(TimeToNotice(), 250 * kMillisecond);
  EXPECT_TRUE(pulse.doubtful(now));
  pulse.Heard(now);
  EXPECT_FALSE(pulse.stopped());
}

TEST_F(PulseTest, OneThatWasLateBeforeIsWaitedForLonger) {
  pulse.Reset(now);
  Hear(150 * kMillisecond);
  EXPECT_EQ(TimeToNotice(), 500 * kMillisecond);
  Hear(900 * kMillisecond);
  EXPECT_EQ(TimeToNotice(), kTimeout);
  Hear(kHeartbeat);
  EXPECT_EQ(TimeToNotice(), kTimeout) << "that is not forgotten soon";
  for (int i = 0; i < 10; ++i) Hear(kHeartbeat);
  EXPECT_EQ(TimeToNotice(), 250 * kMillisecond) << "once it has been regular for a while";
}

// A leader under a CPU quota lost an election as soon as it was known.
TEST_F(PulseTest, LatenessBeforeTheLeaderIsKnownCounts) {
  pulse.Reset(now);
  for (const Time known = now + 10 * kSecond; now < known;) pulse.Heard(now += 4 * kHeartbeat);
  EXPECT_EQ(TimeToNotice(), kTimeout);
}

TEST_F(PulseTest, TimersThatFireALittleLateDoNotAddUp) {
  pulse.Reset(now);
  Hear(kHeartbeat);
  const Time from = now;
  while (!pulse.stopped()) pulse.Count(now = pulse.next() + 9 * kMillisecond);
  EXPECT_EQ(now - from, 259 * kMillisecond);
}

TEST_F(PulseTest, ALeaderThatIsNotKnownHasAnElectionTimeout) {
  pulse.Reset(now);
  pulse.Heard(now + kHeartbeat);
  EXPECT_EQ(pulse.next(), kNever);
  EXPECT_FALSE(pulse.doubtful(now + 5 * kSecond));
  Hear(kHeartbeat);
  EXPECT_NE(pulse.next(), kNever);
  pulse.Reset(now);
  EXPECT_EQ(pulse.next(), kNever);
}

TEST_F(PulseTest, APauseOfTheFollowerItselfIsNoSilence) {
  pulse.Reset(now);
  Hear(kHeartbeat);
  now += 10 * kSecond;
  pulse.Count(now);
  EXPECT_FALSE(pulse.stopped());
  EXPECT_FALSE(pulse.doubtful(now));
  pulse.Heard(now);
  EXPECT_EQ(TimeToNotice(), 350 * kMillisecond) << "of the pause, one step counts";
}

}  // namespace
}  // namespace coppice::raft
