#include "common/replica/read/pacer.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <cstdint>

namespace coppice::replica {
namespace {

class PacerTest : public testing::Test {
 protected:
  PacerTest() { pacer.SetLatency(kMillisecond); }

  void Arrive(int connections) {
    for (int i = 0; i < connections; ++i) {
      pacer.Arrived(now, static_cast<std::uint64_t>(i));
    }
  }
  // So many connections read for a window, and a batch has just left.
  void Activate(int connections) {
    Arrive(connections);
    now += Pacer::kWindow;
    Arrive(1);
    pacer.Sent(now);
  }
  // A window in which `connections` send `bursts` bursts of `size` reads. Returns the next pause.
  Micros PauseAfterWindow(int connections, int bursts, int size) {
    for (int read = 0; read < bursts * size; ++read) {
      pacer.Arrived(now, static_cast<std::uint64_t>(read % connections));
      for (int i = 0; read % size == size - 1 && i < size; ++i) pacer.Ended();
    }
    now += Pacer::kWindow;
    pacer.Sent(now);
    Arrive(1);
    pacer.Ended();
    return std::max<Micros>(pacer.Due() - now, 0);
  }
  bool Waits() const { return pacer.Due() > now; }

  Time now = 100 * kSecond;
  Pacer pacer;
};

TEST_F(PacerTest, FewConnectionsNeverWaitHoweverMuchTheyRead) {
  for (int i = 0; i < 1000; ++i, now += kMillisecond) {
    Arrive(1);
    ASSERT_FALSE(Waits());
    Arrive(15);
    pacer.Sent(now);
  }
}

TEST_F(PacerTest, WithManyConnectionsASmallBatchWaitsForTwiceTheLatency) {
  Activate(100);
  Arrive(3);
  EXPECT_EQ(pacer.Due(), now + 2 * kMillisecond);
}

TEST_F(PacerTest, ThePauseIsBounded) {
  Activate(100);
  pacer.SetLatency(kSecond);
  Arrive(3);
  EXPECT_EQ(pacer.Due(), now + kReadPauseMax);
}

TEST_F(PacerTest, AReadAfterAQuietPauseLeavesAtOnce) {
  Activate(100);
  now += 2 * kMillisecond;
  Arrive(1);
  EXPECT_FALSE(Waits());
}

TEST_F(PacerTest, ReadsOfHalfTheConnectionsLeaveAtOnce) {
  Activate(100);
  Arrive(40);
  EXPECT_TRUE(Waits());
  Arrive(10);
  EXPECT_FALSE(Waits());
}

TEST_F(PacerTest, ConnectionsWithManyClientsEachMakeLargerBatches) {
  for (int i = 0; i < 4; ++i) Arrive(20);
  Activate(20);
  Arrive(20);
  Arrive(20);
  EXPECT_TRUE(Waits());
  Arrive(10);
  EXPECT_FALSE(Waits());
}

TEST_F(PacerTest, AnsweredReadsDoNotCountAsMoreClients) {
  for (int i = 0; i < 4; ++i) {
    Arrive(20);
    for (int read = 0; read < 20; ++read) pacer.Ended();
  }
  Activate(20);
  Arrive(10);
  EXPECT_FALSE(Waits());
}

TEST_F(PacerTest, OnlyRepeatedBurstsLengthenThePauseAndOneCalmWindowDoesNotEndIt) {
  for (std::size_t i = 1; i < Pacer::kBurstWindows; ++i) {
    EXPECT_EQ(PauseAfterWindow(20, 1, 60), 2 * kMillisecond);
  }
  EXPECT_EQ(PauseAfterWindow(20, 1, 60), kReadPauseMax);
  for (std::size_t i = Pacer::kBurstWindows; i < Pacer::kWindowsKept; ++i) {
    EXPECT_EQ(PauseAfterWindow(20, 6, 10), kReadPauseMax);
  }
  EXPECT_EQ(PauseAfterWindow(20, 6, 10), 2 * kMillisecond);
}

TEST_F(PacerTest, ABurstIsMeasuredAgainstTheRate) {
  for (int i = 0; i < 10; ++i) EXPECT_EQ(PauseAfterWindow(100, 20, 40), 2 * kMillisecond);
  for (int i = 0; i < 10; ++i) EXPECT_EQ(PauseAfterWindow(100, 5, 20), 2 * kMillisecond);
  for (std::size_t i = 1; i < Pacer::kBurstWindows; ++i) PauseAfterWindow(100, 5, 40);
  EXPECT_EQ(PauseAfterWindow(100, 5, 40), kReadPauseMax);
}

TEST_F(PacerTest, OnlyDeepPipelinesWaitAndOnlyOnRequest) {
  pacer.PacePipelines(true);
  for (int i = 0; i < 10; ++i) EXPECT_EQ(PauseAfterWindow(2, 100, 32), 0);
  pacer.PacePipelines(false);
  for (int i = 0; i < 10; ++i) EXPECT_EQ(PauseAfterWindow(2, 10, 300), 0);
  pacer.PacePipelines(true);
  EXPECT_EQ(pacer.Due(), now + kReadPauseMax);
}

TEST_F(PacerTest, TheLongestPauseEndsAtATickOfTheWallClock) {
  Activate(100);
  pacer.SetLatency(kSecond);
  for (const Micros offset : {Micros{0}, Micros{1}, 1'800'000'000 * kSecond + 4999}) {
    pacer.SetWallOffset(offset);
    for (const Micros late : {0, 1, 2500, 4999}) {
      pacer.Sent(now + late);
      const Time due = pacer.Due();
      EXPECT_EQ((due + offset) % kReadPauseMax, 0);
      EXPECT_GT(due, now + late);
      EXPECT_LE(due, now + late + kReadPauseMax);
    }
  }
}

TEST_F(PacerTest, ConnectionsThatStopReadingAreForgotten) {
  Activate(100);
  now += Pacer::kWindow;
  Arrive(1);
  pacer.Sent(now);
  Arrive(1);
  EXPECT_FALSE(Waits());
}

}  // namespace
}  // namespace coppice::replica
