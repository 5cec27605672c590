#include "proxy/routing/outlier.h"

#include <gtest/gtest.h>

namespace coppice::proxy {
namespace {

class OutlierTest : public testing::Test {
 protected:
  void Eject() {
    while (!outlier.LostRace(now, ReadMode::kBounded)) {
    }
  }
  bool Probe(bool timely) {
    while (!outlier.TakeProbe(now)) now += 100 * kMillisecond;
    return outlier.Probed(now, timely);
  }
  int ProbesUntilReadmitted() {
    int probes = 1;
    while (!Probe(true)) ++probes;
    return probes;
  }

  Time now = kSecond;
  Outlier outlier;
};

TEST_F(OutlierTest, ThreeLossesEjectUnlessTheyAreFarApart) {
  for (int i = 0; i < 10; ++i) {
    EXPECT_FALSE(outlier.LostRace(now += 6 * kSecond, ReadMode::kLinearizable));
  }
  EXPECT_FALSE(outlier.TakeProbe(now));
  EXPECT_FALSE(outlier.LostRace(now += kSecond, ReadMode::kBounded));
  EXPECT_TRUE(outlier.LostRace(now += kSecond, ReadMode::kBounded));
  EXPECT_EQ(outlier.probe_mode(), ReadMode::kLinearizable);
}

TEST_F(OutlierTest, ALateOrUnansweredProbeStartsTheRunAgain) {
  Eject();
  for (int i = 0; i < 9; ++i) Probe(true);
  EXPECT_FALSE(Probe(false));
  for (int i = 0; i < 9; ++i) EXPECT_FALSE(Probe(true));
  ASSERT_TRUE(outlier.TakeProbe(now += kSecond));
  EXPECT_FALSE(outlier.TakeProbe(now + 900 * kMillisecond));
  EXPECT_EQ(ProbesUntilReadmitted(), 10);
  EXPECT_FALSE(outlier.ejected());
}

TEST_F(OutlierTest, TheRunDoublesWithEachRelapseUpToALimit) {
  for (const int probes : {10, 20, 40, 80, 160, 320, 320}) {
    Eject();
    EXPECT_EQ(ProbesUntilReadmitted(), probes);
  }
  now += 60 * kSecond;
  Eject();
  EXPECT_EQ(ProbesUntilReadmitted(), 10);
}

}  // namespace
}  // namespace coppice::proxy
