#include "proxy/pacer.h"

#include <gtest/gtest.h>

namespace coppice::proxy {
namespace {

class PacerTest : public testing::Test {
 protected:
  void Arrive(int requests) {
    for (int i = 0; i < requests; ++i) pacer.Arrived(now);
  }
  // Sends the batch, and answers that many requests 500 microseconds later.
  void Serve(int requests) {
    pacer.Sent(now);
    now += 500;
    for (int i = 0; i < requests; ++i) pacer.Ended();
  }
  bool Waits() const { return pacer.Due() > now; }

  Time now = 100 * kSecond;
  Pacer pacer{Pacer::kPauseMax};
};

TEST_F(PacerTest, FewClientsNeverWait) {
  for (int i = 0; i < 100; ++i) {
    const int clients = 1 + i % 15;
    for (int j = 0; j < clients; ++j) {
      Arrive(1);
      ASSERT_FALSE(Waits());
    }
    Serve(clients);
  }
}

TEST_F(PacerTest, UnderHighConcurrencyASmallBatchWaitsForABoundedTime) {
  Arrive(1000);
  const Time sent_at = now;
  Serve(1000);
  Arrive(3);
  EXPECT_EQ(pacer.Due(), sent_at + Pacer::kPauseMax);
}

TEST_F(PacerTest, ThePauseGrowsWithThePeak) {
  Arrive(50);
  const Time sent_at = now;
  Serve(50);
  Arrive(3);
  EXPECT_EQ(pacer.Due(), sent_at + 50 * Pacer::kPausePerRequest);
}

TEST_F(PacerTest, AQuarterOfTheClientsLeavesAtOnce) {
  Arrive(400);
  Serve(400);
  Arrive(99);
  EXPECT_TRUE(Waits());
  Arrive(1);
  EXPECT_FALSE(Waits());
}

TEST_F(PacerTest, AfterABurstALoneClientWaitsOnceAtMost) {
  Arrive(1000);
  Serve(1000);
  Arrive(1);
  Serve(1);
  for (int i = 0; i < 10; ++i) {
    Arrive(1);
    EXPECT_FALSE(Waits());
    Serve(1);
  }
}

TEST_F(PacerTest, ThePeakIsForgotten) {
  Arrive(1000);
  Serve(1000);
  now += 2 * kSecond;
  Arrive(2);
  Serve(2);
  Arrive(2);
  EXPECT_FALSE(Waits());
}

}  // namespace
}  // namespace coppice::proxy
