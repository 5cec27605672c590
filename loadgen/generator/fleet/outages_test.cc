#include "loadgen/generator/fleet/outages.h"

#include <gtest/gtest.h>

namespace coppice::loadgen {
namespace {

TEST(Outages, TheStartIsNotAnOutage) {
  Outages outages(2);
  outages.Up(1);
  outages.Down(0, 2);
  outages.Up(3);
  EXPECT_FALSE(outages.started());
  EXPECT_TRUE(outages.List(4).empty());
  outages.Up(5);
  EXPECT_TRUE(outages.started());
  EXPECT_EQ(outages.count(), 0U);
}

TEST(Outages, OneLastsUntilAllAreBackAndCountsEachAgentOnce) {
  Outages outages(3);
  for (int i = 0; i < 3; ++i) outages.Up(100);
  outages.Down(0, 110);
  outages.Down(1, 111);
  outages.Up(112);
  outages.Down(0, 113);
  outages.Up(114);
  outages.Up(130);
  outages.Down(0, 150);
  const std::vector<Outage> list = outages.List(155);
  ASSERT_EQ(list.size(), 2U);
  EXPECT_EQ(list[0].began, 10);
  EXPECT_EQ(list[0].lasted, 20);
  EXPECT_EQ(list[0].agents, 2U);
  EXPECT_TRUE(list[0].ended);
  EXPECT_EQ(list[1].lasted, 5);
  EXPECT_EQ(list[1].agents, 1U);
  EXPECT_FALSE(list[1].ended);
}

TEST(Outages, TheListIsBoundedButAllAreCounted) {
  Outages outages(1);
  outages.Up(0);
  for (std::size_t i = 0; i < Outages::kKeptMax + 5; ++i) {
    outages.Down(0, 1);
    outages.Up(1);
  }
  EXPECT_EQ(outages.List(1).size(), Outages::kKeptMax);
  EXPECT_EQ(outages.count(), Outages::kKeptMax + 5);
}

}  // namespace
}  // namespace coppice::loadgen
