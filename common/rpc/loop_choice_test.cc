#include "common/rpc/loop_choice.h"

#include <gtest/gtest.h>

#include <vector>

namespace coppice::rpc {
namespace {

std::vector<std::size_t> ConnectionsAfter(std::vector<LoopLoad> loops, int more, std::size_t fill) {
  for (int i = 0; i < more; ++i) ++loops[ChooseLoop(loops, fill)].connections;
  std::vector<std::size_t> counts;
  counts.reserve(loops.size());
  for (const LoopLoad& loop : loops) counts.push_back(loop.connections);
  return counts;
}

using Counts = std::vector<std::size_t>;

TEST(LoopChoice, LoopsAreFilledInTurnAndThenEvenly) {
  EXPECT_EQ(ConnectionsAfter({{}, {}, {}}, 12, 10), (Counts{10, 2, 0}));
  EXPECT_EQ(ConnectionsAfter({{}, {}, {}}, 36, 10), (Counts{12, 12, 12}));
}

TEST(LoopChoice, AFillOfOneSpreadsEvenly) {
  EXPECT_EQ(ConnectionsAfter({{}, {}, {}}, 7, 1), (Counts{3, 2, 2}));
}

TEST(LoopChoice, AHalfBusyLoopCountsAsFull) {
  EXPECT_EQ(ConnectionsAfter({{2, 50}, {}, {}}, 3, 10), (Counts{2, 3, 0}));
}

TEST(LoopChoice, ASaturatedLoopComesLast) {
  EXPECT_EQ(ConnectionsAfter({{1, 95}, {20, 60}}, 1, 10), (Counts{1, 21}));
}

TEST(LoopChoice, OnlyASaturatedLoopShedsAndOnlyToOneWithTimeToSpare) {
  EXPECT_TRUE(ShouldShed(std::vector<LoopLoad>{{8, 95}, {}}, 0, 10));
  EXPECT_FALSE(ShouldShed(std::vector<LoopLoad>{{8, 85}, {}}, 0, 10));
  EXPECT_FALSE(ShouldShed(std::vector<LoopLoad>{{8, 95}, {8, 60}}, 0, 10));
  EXPECT_FALSE(ShouldShed(std::vector<LoopLoad>{{8, 100}}, 0, 10));
}

}  // namespace
}  // namespace coppice::rpc
