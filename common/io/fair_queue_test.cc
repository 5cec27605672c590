#include "common/io/fair_queue.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

namespace coppice::io {
namespace {

struct FairQueueTest : testing::Test {
  // Returns the ID of the evicted item, or 0.
  std::uint64_t Add(const Flow& flow, std::size_t weight = 1) {
    ++id;
    queue.Push(id, {id, flow, weight});
    return queue.Evict(capacity).value_or(0);
  }
  FairQueue<std::uint64_t> queue;
  std::size_t capacity = 3;
  std::uint64_t id = 0;
};

TEST_F(FairQueueTest, WithoutCostsKeepsTheOrderOfArrivalAndForgetsItemsThatLeft) {
  for (const std::uint64_t flow : {9U, 9U, 1U}) EXPECT_EQ(Add({flow}), 0U);
  EXPECT_EQ(queue.Take(2), 2U);
  EXPECT_EQ(Add({5}), 0U);
  for (const std::uint64_t next : {1U, 3U, 4U}) EXPECT_EQ(queue.Pop(), next);
  EXPECT_TRUE(queue.empty());
}

TEST_F(FairQueueTest, AFloodFromOneAddressDisplacesOnlyItself) {
  for (std::uint16_t port = 1; port <= 3; ++port) Add(FlowOf({0, 7, port}));
  EXPECT_EQ(Add(FlowOf({0, 8, 1})), 3U);
  EXPECT_EQ(Add(FlowOf({0, 7, 4})), 5U);
}

TEST_F(FairQueueTest, CallersAtOneAddressAreToldApartByConnection) {
  for (int i = 0; i < 3; ++i) Add(FlowOf({0, 7, 1}));
  EXPECT_EQ(Add(FlowOf({0, 7, 2})), 3U);
}

TEST_F(FairQueueTest, ClientsOfOneForwardingNodeAreToldApart) {
  for (int i = 0; i < 3; ++i) Add(FlowOf({1, 7, 0}));
  EXPECT_EQ(Add(FlowOf({2, 7, 0})), 3U);
}

TEST_F(FairQueueTest, EvictsByWeightNotByCount) {
  capacity = 10;
  Add({1}, 8);
  Add({1}, 0);
  Add({2});
  Add({2});
  EXPECT_EQ(Add({2}), 1U);
}

struct FairTurns : testing::Test {
  static constexpr Origin kGreedy{0, 7, 1};
  static constexpr Origin kOther{0, 7, 2};

  void Add(const std::string& name, const Origin& client, std::int64_t cost) {
    queue.Push(++id, {name, FlowOf(client)}, cost);
  }
  std::vector<std::string> Take(int count) {
    std::vector<std::string> names;
    for (; count > 0; --count) names.push_back(queue.Pop());
    return names;
  }
  FairQueue<std::string> queue;
  std::uint64_t id = 0;
};

TEST_F(FairTurns, ManyJobsOfOneClientDoNotHoldUpAnothers) {
  for (int i = 0; i < 200; ++i) Add("greedy", kGreedy, 1000);
  Take(10);
  Add("other", kOther, 1000);
  EXPECT_THAT(Take(2), testing::Contains("other"));
}

TEST_F(FairTurns, AShortJobPassesLongOnesThatCameJustBefore) {
  Add("long", kGreedy, 1'000'000);
  Add("short", kOther, 10);
  EXPECT_THAT(Take(2), testing::ElementsAre("short", "long"));
}

TEST_F(FairTurns, ALongJobIsNotPassedForEver) {
  Add("long", kGreedy, 1000);
  int passed = 0;
  do {
    Add("short", kOther, 100);
    ++passed;
  } while (Take(1)[0] != "long");
  EXPECT_LE(passed, 11);
}

TEST_F(FairTurns, JobsOfOneClientKeepTheirOrder) {
  Add("first", kGreedy, 1000);
  Add("second", kGreedy, 1);
  EXPECT_THAT(Take(2), testing::ElementsAre("first", "second"));
  EXPECT_TRUE(queue.empty());
}

}  // namespace
}  // namespace coppice::io
