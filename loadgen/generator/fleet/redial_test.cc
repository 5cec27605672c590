#include "loadgen/generator/fleet/redial.h"

#include <gtest/gtest.h>

#include <array>
#include <set>

namespace coppice::loadgen {
namespace {

TEST(Redial, TheAgentsOfALostTargetSpreadOverTheOthers) {
  Rng rng(1);
  std::array<int, 4> arrived{};
  for (int agent = 0; agent < 300; ++agent) {
    Redial redial(arrived.size(), 0);
    redial.Lost(rng);
    ++arrived[redial.target()];
  }
  EXPECT_EQ(arrived[0], 0);
  for (std::size_t i = 1; i < arrived.size(); ++i) EXPECT_NEAR(arrived[i], 100, 30);
}

TEST(Redial, PausesOnlyAfterEveryTargetHasFailed) {
  Rng rng(1);
  Redial redial(3, 1);
  std::set<std::size_t> tried = {redial.target()};
  for (int i = 0; i < 2; ++i) {
    EXPECT_EQ(redial.Failed(rng), 0);
    tried.insert(redial.target());
  }
  EXPECT_EQ(tried.size(), 3U);
  EXPECT_GT(redial.Failed(rng), 0);
}

TEST(Redial, TheBackoffGrowsToALimitUntilAConnectionWorks) {
  Rng rng(1);
  Redial redial(1, 0);
  const auto pause_s = [&] { return static_cast<double>(redial.Failed(rng)) / kSecond; };
  double expected_s = 1;
  for (int i = 0; i < 20; ++i) {
    EXPECT_NEAR(pause_s(), expected_s, expected_s / 5);
    expected_s = std::min(expected_s * 1.6, 120.0);
  }
  redial.Lost(rng);
  EXPECT_NEAR(pause_s(), 1, 0.2);
}

}  // namespace
}  // namespace coppice::loadgen
