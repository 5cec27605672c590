// Which reads are costly and where they go, on a fake clock.
#include <gtest/gtest.h>

#include <string>
#include <utility>

#include "common/base/coding.h"
#include "proxy/routing/read_costs.h"
#include "proxy/testing/timed_cluster.h"

namespace coppice::proxy {
namespace {

std::string RangeBytes(const std::string& key, std::string_view end, std::uint64_t limit = 0,
                       std::uint64_t revision = 0) {
  std::string bytes;
  PutBytesField(bytes, 1, key);
  PutBytesField(bytes, 2, end);
  PutIntField(bytes, 3, limit);
  PutIntField(bytes, 4, revision);
  return bytes;
}

TEST(ReadCosts, ThePagesOfAListHaveOneShape) {
  const auto page = ReadCosts::OfRange(RangeBytes("/pods/a", "/pods0", 500, 9000));
  EXPECT_EQ(page, ReadCosts::OfRange(RangeBytes("/pods/xyz", "/pods0", 500, 9100)));
  EXPECT_NE(page, ReadCosts::OfRange(RangeBytes("/pods/a", "/pods0", 1, 9000)));
  EXPECT_NE(page, ReadCosts::OfRange(RangeBytes("/jobs/a", "/jobs0", 500, 9000)));
}

TEST(ReadCosts, KeysOfAnyLengthAreCheapAtFirstAndRangesCostly) {
  const ReadCosts costs;
  for (std::size_t length = 1; length < 400; ++length) {
    const std::string key(length, 'k');
    EXPECT_FALSE(costs.Costly(ReadCosts::OfRange(RangeBytes(key, ""))));
    EXPECT_TRUE(costs.Costly(ReadCosts::OfRange(RangeBytes(key, "l"))));
  }
}

TEST(ReadCosts, SingleKeysAreCostlyWhileManyComeFromDisk) {
  ReadCosts costs;
  const auto get = ReadCosts::OfRange(RangeBytes("k", ""));
  costs.Answered(get, 100U << 20, {});
  EXPECT_FALSE(costs.Costly(get)) << "one outlier";
  api::Served served;
  for (int i = 0; i < 100; ++i) {
    served.work = i % 5 == 0 ? kMillisecond : 0;
    costs.Answered(get, 1000, served);
  }
  EXPECT_TRUE(costs.Costly(get));
  for (int i = 0; i < 200; ++i) costs.Answered(get, 1000, {});
  EXPECT_FALSE(costs.Costly(get));
}

// Learners 4 to 7. Each read takes 5 ms of a node's time.
class CostlyReadsTest : public TimedClusterTest {
 protected:
  CostlyReadsTest() {
    AddLearners(4);
    for (TimedNode& node : nodes) node.cost = 5 * kMillisecond;
    request_of = [](int client) { return RangeBytes(std::to_string(client), "large"); };
  }
  void SetBusy(std::size_t first, std::size_t last) {
    for (std::size_t id = first; id <= last; ++id) Node(id).state.busy = 100;
    network.RunFor(200 * kMillisecond);
    for (TimedNode& node : nodes) node.asked = 0;
  }
  int AtVoters() { return Node(1).asked + Node(2).asked + Node(3).asked; }
};

TEST_F(CostlyReadsTest, LearnersShareThemByTheirSpeed) {
  Node(4).cost = 10 * kMillisecond;
  Start();
  Read(8, kSecond);
  EXPECT_NEAR(Node(4).asked, 100, 10);
  for (std::size_t id = 5; id <= 7; ++id) EXPECT_NEAR(Node(id).asked, 200, 10);
  EXPECT_EQ(AtVoters(), 0);
}

TEST_F(CostlyReadsTest, SmallRangesStayAtOneLearner) {
  request_of = [](int client) { return RangeBytes(std::to_string(client), "small"); };
  Start();
  const Load load = Read(4, kSecond);
  EXPECT_GE(Node(4).asked + 4, static_cast<int>(load.latencies.size()));
}

TEST_F(CostlyReadsTest, VotersHelpOnlyWhileAllLearnersAreBusy) {
  Start();
  SetBusy(4, 6);
  Read(14, kSecond);
  EXPECT_EQ(AtVoters(), 0);
  EXPECT_EQ(Total("held"), 0U);
  SetBusy(4, 7);
  Read(14, kSecond);
  EXPECT_EQ(Node(1).asked, 0) << "the leader";
  for (std::size_t id = 2; id <= 7; ++id) EXPECT_NEAR(Node(id).asked, 200, 10);
  EXPECT_GT(Total("held"), 700U);
  SetBusy(1, 7);
  Read(14, kSecond);
  EXPECT_EQ(AtVoters(), 0) << "they keep their reserve";
}

TEST_F(CostlyReadsTest, AnEjectedLearnerHelpsWhenAllOthersAreBusy) {
  Node(4).round = 120 * kMillisecond;
  Start();
  const auto lists = std::exchange(request_of, [](int) { return RangeBytes("k", ""); });
  Read(1, kSecond);
  ASSERT_EQ(Total("ejections"), 1U);
  request_of = lists;
  SetBusy(5, 6);
  Read(8, kSecond);
  EXPECT_EQ(Node(4).asked, 0);
  SetBusy(1, 3);
  SetBusy(5, 7);
  Read(8, kSecond);
  EXPECT_GT(Node(4).asked, 0);
  EXPECT_EQ(AtVoters(), 0);
}

TEST_F(CostlyReadsTest, TheyLeaveTheZoneOnlyWhileItsLearnersAreBusy) {
  options.pool.zone = Node(6).zone = Node(7).zone = "a";
  Node(4).zone = Node(5).zone = "b";
  Start();
  Read(8, kSecond);
  EXPECT_EQ(Node(4).asked + Node(5).asked, 0);
  SetBusy(6, 7);
  Read(8, kSecond);
  for (std::size_t id = 4; id <= 7; ++id) EXPECT_NEAR(Node(id).asked, 200, 10);
  EXPECT_EQ(AtVoters(), 0);
}

TEST_F(CostlyReadsTest, BusyLearnersMakeTheProxyConnectToMore) {
  for (int i = 0; i < 20; ++i) AddLearner().cost = 5 * kMillisecond;
  Start();
  SetBusy(4, 12);
  Read(16, 2 * kSecond);
  EXPECT_GT(Node(13).asked, 0);
  EXPECT_EQ(Node(27).asked, 0);
}

TEST_F(CostlyReadsTest, TheyLeaveALearnerThatReportsButDoesNotAnswer) {
  Node(5).cost = 60 * kSecond;
  Start();
  EXPECT_LT(Read(8, kSecond).Max(), 2 * kSecond);
}

TEST_F(CostlyReadsTest, TheyAreHedgedAtAHungLearnerButNotAtASlowOne) {
  Node(5).cost = 200 * kMillisecond;
  Start();
  Read(8, kSecond);
  EXPECT_EQ(Total("hedged"), 0U);
  Node(5).StopFor(60 * kSecond);
  EXPECT_LT(Read(8, kSecond).Max(), 500 * kMillisecond);
}

}  // namespace
}  // namespace coppice::proxy
