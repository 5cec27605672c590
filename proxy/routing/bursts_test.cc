// How small reads spread as their load rises and falls, on a fake clock.
#include <gtest/gtest.h>

#include <string>

#include "proxy/testing/timed_cluster.h"

namespace coppice::proxy {
namespace {

// A node serves 1,000 reads a second, and its grant never fills. Learners' IDs start at 4.
class BurstsTest : public TimedClusterTest {
 protected:
  void StartWith(int learners) {
    AddLearners(learners);
    for (TimedNode& node : nodes) {
      node.cost = kMillisecond;
      node.measures = true;
      node.state.reads_max = 10'000;
    }
    Start();
  }
  // An open loop that is worth so many nodes. Afterwards `asked` counts only its reads.
  void Offer(double load, Micros duration) {
    for (TimedNode& node : nodes) node.asked = 0;
    for (const Time end = network.Now() + duration; network.Now() < end;) {
      Ask(api::Method::kRange, std::to_string(outcomes.size() % 10'000));
      network.RunFor(static_cast<Micros>(kMillisecond / load));
    }
  }
  int InUse() const {
    return std::count_if(nodes.begin(), nodes.end(),
                         [](const TimedNode& node) { return node.asked > 0; });
  }
};

TEST_F(BurstsTest, ABurstReachesEveryLearnerWithinASecond) {
  StartWith(5);
  Read(20, 700 * kMillisecond);
  for (std::size_t id = 4; id <= 8; ++id) EXPECT_GE(Node(id).state.busy, 50U) << id;
  EXPECT_EQ(Total("ejections"), 0U);
}

TEST_F(BurstsTest, ABurstAlsoReachesLearnersThatWereNotConnected) {
  StartWith(10);
  Read(25, kSecond);
  for (TimedNode& node : nodes) node.asked = 0;
  Offer(7, 100 * kMillisecond);
  for (std::size_t id = 4; id <= 13; ++id) EXPECT_GE(Node(id).asked, 35) << id;
}

TEST_F(BurstsTest, AsFewLearnersServeAsTheLoadNeeds) {
  StartWith(5);
  for (const auto& [load, learners] : {std::pair{0.5, 1}, {0.8, 2}, {3.5, 5}, {1.2, 3}, {0.3, 1}}) {
    Offer(load, 4 * kSecond);
    Offer(load, kSecond);
    EXPECT_EQ(InUse(), learners) << load;
  }
  EXPECT_EQ(Total("ejections"), 0U);
}

TEST_F(BurstsTest, FollowersTakeOnlyTheExcessSoThatLearnersShowTheNeedForMore) {
  StartWith(2);
  Offer(2.3, 3 * kSecond);
  Offer(2.3, kSecond);
  for (const std::size_t id : {4, 5}) EXPECT_NEAR(Node(id).asked, 860, 70);
  for (const std::size_t id : {2, 3}) EXPECT_GT(Node(id).asked, 150);
  EXPECT_EQ(Node(1).asked, 0);
  EXPECT_EQ(Total("ejections"), 0U);
}

TEST_F(BurstsTest, TheLeaderKeepsItsReserve) {
  StartWith(1);
  Read(12, 4 * kSecond);
  EXPECT_GT(Node(1).asked, 0);
  EXPECT_LT(Node(1).asked, 2000);
}

TEST_F(BurstsTest, TheLeaderKeepsItsReserveWhenAllOtherGrantsAreFull) {
  StartWith(1);
  for (TimedNode& node : nodes) node.state.reads_max = 16;
  Read(100, 3 * kSecond, ReadMode::kBounded);
  EXPECT_NEAR(Node(1).asked, 1500, 300);
}

}  // namespace
}  // namespace coppice::proxy
