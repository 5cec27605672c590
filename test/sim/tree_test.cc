// What learners cost the leader, and how fresh the deepest is: five voters, and learners in a tree.
#include <gtest/gtest.h>

#include <algorithm>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "test/sim/leader_cost.h"
#include "test/sim/quiet_cluster.h"

namespace coppice::sim {
namespace {

constexpr int kVoters = 5;
constexpr int kFollowers = kVoters - 1;
constexpr int kProxies = 3;
constexpr int kBelowFollowers = 10;  // learners; three below each of them, and so on

Shape TreeOf(int learners) {
  Shape shape{.voters = kVoters, .learner_parents = {}, .proxies = kProxies};
  for (int i = 0; i < learners; ++i) {
    shape.learner_parents.push_back(i < kBelowFollowers ? -1 : (i - kBelowFollowers) / 3);
  }
  return shape;
}

// What one process sent and was sent, in a second.
struct Rates {
  double sent = 0;  // messages
  double taken = 0;
  double bytes_sent = 0;
  double bytes_taken = 0;
  double rounds = 0;  // read rounds, each a message in both directions
};

struct Measured {
  Rates idle;
  Rates writing;         // kWrites a second
  Micros staleness = 0;  // of any learner, the worst that was seen while idle
  std::string types;
};

constexpr int kWrites = 100;
constexpr Micros kFor = 5 * kSecond;

Rates RatesOf(const Traffic& traffic, NodeId node) {
  const Traffic::Count sent = traffic.From(node);
  const Traffic::Count taken = traffic.To(node);
  const double seconds = static_cast<double>(kFor) / kSecond;
  return {static_cast<double>(sent.frames) / seconds, static_cast<double>(taken.frames) / seconds,
          static_cast<double>(sent.bytes) / seconds, static_cast<double>(taken.bytes) / seconds,
          static_cast<double>(traffic.FramesTo(node, io::FrameType::kReadRound)) / seconds};
}

Micros StalenessOf(Machine& machine) {
  const Time fresh_as_of = machine.tier_of_store()->core().gate().fresh_as_of();
  return machine.clock().Now() - fresh_as_of;
}

bool HasShape(QuietCluster& cluster, const Shape& shape) {
  const auto facts = [&](int index) -> const node::Facts& {
    return cluster.machine("l" + std::to_string(index + 1)).tier_of_store()->facts();
  };
  int index = 0;
  for (const int parent : shape.learner_parents) {
    if (parent >= 0 && facts(index).parent != facts(parent).node) return false;
    ++index;
  }
  return true;
}

Measured Measure(int learners) {
  const Shape shape = TreeOf(learners);
  QuietCluster cluster(shape);
  cluster.Start();
  // A learner that started before its relay follows a voter for a while, and moving takes time.
  for (int second = 0; second < 60 && !HasShape(cluster, shape); ++second) cluster.Run(kSecond);
  EXPECT_TRUE(HasShape(cluster, shape));
  cluster.Run(kSecond);
  Measured measured;
  Machine* const leader = cluster.leader();
  if (leader == nullptr) return measured;
  const NodeId id = leader->tier_of_store()->facts().node;
  std::vector<Machine*> copies;
  for (int i = 1; i <= learners; ++i) copies.push_back(&cluster.machine("l" + std::to_string(i)));

  cluster.traffic().Clear();
  for (Micros at = 0; at < kFor; at += 10 * kMillisecond) {
    cluster.Run(10 * kMillisecond);
    for (Machine* copy : copies) {
      measured.staleness = std::max(measured.staleness, StalenessOf(*copy));
    }
  }
  measured.idle = RatesOf(cluster.traffic(), id);
  measured.types =
      "sent " + cluster.traffic().Types(id, true) + "; taken " + cluster.traffic().Types(id, false);

  cluster.traffic().Clear();
  cluster.Write(leader->name(), kSecond / kWrites, kFor);
  measured.writing = RatesOf(cluster.traffic(), id);
  EXPECT_GE(cluster.acknowledged(), kWrites * kFor / kSecond - 5);
  EXPECT_EQ(cluster.leader(), leader) << "nothing failed";
  return measured;
}

class TreeTest : public testing::Test {
 protected:
  static void SetUpTestSuite() {
    few_ = Measure(kFew);
    many_ = Measure(kMany);
  }
  static constexpr int kFew = 25;
  static constexpr int kMany = 100;
  static Measured few_;
  static Measured many_;
};
Measured TreeTest::few_;
Measured TreeTest::many_;

// Four times the learners. How many idle rounds they share depends on the phases of their timers,
// so rounds are compared with their limit, and only the other messages with the small tree.
TEST_F(TreeTest, TheLeadersMessagesDoNotGrowWithLearnersBelowRelays) {
  EXPECT_LE(many_.idle.rounds, kFollowers * kIdleRoundsMax) << many_.types;
  EXPECT_LT(many_.idle.sent - many_.idle.rounds, (few_.idle.sent - few_.idle.rounds) * 1.4)
      << many_.types;
  EXPECT_LT(many_.idle.taken - many_.idle.rounds, (few_.idle.taken - few_.idle.rounds) * 1.5)
      << many_.types;
  EXPECT_NEAR(many_.writing.sent, few_.writing.sent, few_.writing.sent / 10) << many_.types;
  EXPECT_NEAR(many_.writing.taken, few_.writing.taken, few_.writing.taken / 5) << many_.types;
}

// The model has the most rounds. The lower bounds leave them out, as their number is by chance.
TEST_F(TreeTest, AnIdleLeaderHasNoMoreMessagesThanTheModelSays) {
  const double rounds = kFollowers * kIdleRoundsMax;
  const double sent = kFollowers * kIdleToFollower + kProxies * kIdleToProxy;
  const double taken = kFollowers * kIdleFromFollower + kProxies * kIdleFromProxy;
  EXPECT_LE(many_.idle.sent, sent) << many_.types;
  EXPECT_GE(many_.idle.sent - many_.idle.rounds, (sent - rounds) * 0.8) << many_.types;
  EXPECT_LE(many_.idle.taken, taken) << many_.types;
  EXPECT_GE(many_.idle.taken - many_.idle.rounds, (taken - rounds) * 0.8) << many_.types;
  EXPECT_LE(many_.idle.bytes_taken - few_.idle.bytes_taken,
            (kMany - kFew) * kIdleBytesFromLearner +
                (many_.idle.taken - few_.idle.taken) * kIdleMessageBytes);
}

TEST_F(TreeTest, AWriteCostsTheLeaderTheSameMessagesForEachFollower) {
  const double sent = (many_.writing.sent - many_.idle.sent) / kWrites;
  const double taken = (many_.writing.taken - many_.idle.taken) / kWrites;
  EXPECT_NEAR(sent, kFollowers * kWriteToFollower, 0.8);
  EXPECT_NEAR(taken, kFollowers * kWriteFromFollower, 0.8);
}

TEST_F(TreeTest, AnIdleLearnerIsFreshHoweverDeepItIs) {
  EXPECT_GT(many_.staleness, 0);
  EXPECT_LT(many_.staleness, 400 * kMillisecond);
}

// Checks the tree that the learners l1 to l`learners` have formed, apart from `lost`.
// Returns a relay that feeds the most.
Machine* ExpectOverflowTree(QuietCluster& cluster, int learners, const Machine* lost) {
  std::map<NodeId, Machine*> machines;
  std::map<NodeId, std::size_t> fed;
  for (int i = 1; i <= learners; ++i) {
    Machine& machine = cluster.machine("l" + std::to_string(i));
    if (&machine == lost) continue;
    const node::Facts& facts = machine.tier_of_store()->facts();
    machines[facts.node] = &machine;
    EXPECT_LE(++fed[facts.parent], replica::kRelayFanOut) << machine.name();
    EXPECT_LT(StalenessOf(machine), 400 * kMillisecond) << machine.name();
  }
  EXPECT_FALSE(fed.contains(cluster.leader()->tier_of_store()->facts().node));
  return std::max_element(machines.begin(), machines.end(),
                          [&](const auto& a, const auto& b) { return fed[a.first] < fed[b.first]; })
      ->second;
}

TEST(OverflowTree, SixtyLearnersFormATreeAndRepairItWhenARelayHangs) {
  constexpr int kLearners = 60;
  QuietCluster cluster({.voters = 3, .learner_parents = std::vector<int>(kLearners, -1)});
  ASSERT_NO_FATAL_FAILURE(cluster.Start());
  Machine* const relay = ExpectOverflowTree(cluster, kLearners, nullptr);
  relay->Pause(60 * kSecond);
  cluster.Write(cluster.leader()->name(), 100 * kMillisecond, 15 * kSecond);
  ExpectOverflowTree(cluster, kLearners, relay);
}

}  // namespace
}  // namespace coppice::sim
