#include "common/replica/read/pacer.h"

#include <gtest/gtest.h>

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
  EXPECT_EQ(pacer.Due(), now + Pacer::kPauseMax);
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

TEST_F(PacerTest, OnlyRepeatedBurstsLengthenThePause) {
  const auto pause_after_window = [this](int reads_per_connection) {
    for (int i = 0; i < reads_per_connection; ++i) Arrive(20);
    for (int i = 0; i < 20 * reads_per_connection; ++i) pacer.Ended();
    now += Pacer::kWindow;
    pacer.Sent(now);
    Arrive(1);
    pacer.Ended();
    return pacer.Due() - now;
  };
  for (std::size_t i = 1; i < Pacer::kBurstWindows; ++i)
    EXPECT_EQ(pause_after_window(3), 2 * kMillisecond);
  EXPECT_EQ(pause_after_window(3), Pacer::kPauseMax);
  EXPECT_EQ(pause_after_window(1), 2 * kMillisecond);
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
