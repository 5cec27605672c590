#include "common/replica/read_lease/agent.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <deque>
#include <optional>
#include <utility>
#include <vector>

#include "common/replica/testing/leased_prefixes.h"
#include "voter/leader/authority.h"

namespace coppice::voter {
namespace {

using namespace replica;

constexpr Micros kTick = 50 * kMillisecond;
constexpr Micros kDuration = 2 * kSecond;

// LeaseTree connects agents without delay: node 0 leads, node 1 relays, and the others are its
// children. The children read prefix A. At the start, the new leader's wait is over.
struct LeaseTree final : LeaseIssuer {
  struct Node {
    explicit Node(std::size_t index) : agent(NodeId(index + 1)) {}
    LeaseAgent agent;
    PrefixSet reads = 0;
    bool paused = false;
    std::vector<FromChild> from_below;
    std::vector<ToHolder> from_above;
  };

  explicit LeaseTree(std::size_t learners = 2) {
    for (std::size_t i = 0; i < 2 + learners; ++i) nodes.emplace_back(i).agent.SetList(ListOf());
    for (std::size_t i = 2; i < nodes.size(); ++i) {
      nodes[i].reads = kSlotA;
      Pass(kTick);
    }
    Pass(kDuration + kSecond - static_cast<Micros>(learners) * kTick);
  }

  ReadLease Create(Time at, std::size_t slot, Time confirmed_at) const override {
    return authority->Create(at, slot, confirmed_at);
  }
  PrefixSet written() const override { return awaited | authority->proposing(); }
  PrefixSet Writable() const { return now < authority->ClosedUntil() ? 0 : ~nodes[0].agent.lent(); }
  void FollowTerm() {
    if (leads != authority.has_value()) nodes[0].agent.SetIssuer(now, leads ? this : nullptr);
    if (!leads) return authority.reset();
    if (!authority) authority.emplace(now, last);
    authority->Observe(now, {last, last, Index()}, list);
  }

  // Returns whether the node sent anything.
  bool Step(std::size_t index) {
    Node& node = nodes[index];
    if (node.paused) return false;
    if (index == 0) FollowTerm();
    for (FromChild& from : std::exchange(node.from_below, {})) node.agent.Receive(now, from);
    for (ToHolder& message : std::exchange(node.from_above, {})) node.agent.Receive(now, message);
    LeaseAgent::Output out;
    node.agent.Step(now, {node.reads, now}, out);
    EXPECT_GT(node.agent.NextDeadline(), now);
    if (index == 0) out.up.clear();
    for (ToGrantor& up : out.up)
      nodes[index == 1 ? 0 : 1].from_below.push_back({index, up, NodeId(index + 1)});
    for (ToChild& down : out.down) nodes[down.child].from_above.push_back(down.message);
    if (index <= 1) leader_messages += index == 0 ? out.down.size() : out.up.size();
    if (out.report) report = *out.report;
    return !out.up.empty() || !out.down.empty();
  }
  void Settle() {
    for (bool sent = true; std::exchange(sent, false);) {
      for (std::size_t i = 0; i < nodes.size(); ++i) sent = Step(i) || sent;
    }
  }
  void Pass(Micros time) {
    for (const Time until = now + time; now < until; Settle()) now += kTick;
  }
  bool Holds(std::size_t index) const { return now < nodes[index].agent.UsableUntil(0, last); }

  // Commits a write, and returns how long it waited.
  Micros Write(PrefixSet touches = kSlotA) {
    const Time began = now;
    awaited = touches;
    Settle();
    while ((touches & ~Writable()) != 0 && now < began + 5 * kDuration) Pass(kTick);
    awaited = 0;
    authority->Proposing(now, {touches});
    Step(0);
    for (std::size_t i = 0; i < nodes.size(); ++i) EXPECT_FALSE(touches == kSlotA && Holds(i)) << i;
    authority->Proposed(++last);
    Settle();
    return now - began;
  }

  std::deque<Node> nodes;
  const LeasedPrefixesPtr list = ListOf();
  std::optional<LeaseAuthority> authority;
  Time now = 10 * kSecond;
  bool leads = true;
  Index last{1};
  PrefixSet awaited = 0;
  std::size_t leader_messages = 0;
  std::vector<PrefixUse> report;
};

TEST(LeaseAgent, ReadersHoldWithoutAGapAndAWriteWaitsOnlyForTheirAnswers) {
  LeaseTree tree;
  tree.nodes[0].reads = kSlotA;
  for (int i = 0; i < 100; ++i) {
    tree.Pass(kTick);
    ASSERT_TRUE(tree.Holds(0) && tree.Holds(2) && tree.Holds(3)) << i;
  }
  EXPECT_EQ(tree.Write(), 0);
  EXPECT_TRUE(tree.Holds(2));
  EXPECT_EQ(tree.nodes[2].agent.UsableUntil(0, tree.last - 1), 0) << "it must apply the write";
}

TEST(LeaseAgent, ARelayWaitsForASilentChildAndOnlyThatChildIsBarred) {
  LeaseTree tree;
  tree.nodes[3].paused = true;
  EXPECT_EQ(tree.Write(kSlotB), 0);
  EXPECT_THAT(tree.Write(), testing::AllOf(testing::Gt(kDuration / 2), testing::Le(kDuration)));
  tree.Pass(kDuration / 4);
  tree.nodes[3].paused = false;
  tree.Pass(4 * kDuration);
  EXPECT_TRUE(tree.Holds(1) && tree.Holds(2));
  EXPECT_FALSE(tree.Holds(3));
  tree.Pass(kDuration + kSecond);
  EXPECT_TRUE(tree.Holds(3));
}

TEST(LeaseAgent, AWriteOutwaitsTheLeasesBehindARelayThatDisconnected) {
  LeaseTree tree;
  tree.nodes[1].paused = true;
  tree.nodes[0].from_below.push_back({1, ReadLeaseLinkLost{}});
  EXPECT_THAT(tree.Write(), testing::AllOf(testing::Gt(kDuration / 2), testing::Le(kDuration)));
}

TEST(LeaseAgent, ANewConnectionGetsARequestAtOnce) {
  LeaseTree tree;
  tree.nodes[2].from_above.emplace_back(ReadLeaseLinkLost{});
  EXPECT_TRUE(tree.Step(2));
  EXPECT_TRUE(tree.Holds(2));
}

TEST(LeaseAgent, ANewLeaderHoldsWritesForOneDuration) {
  LeaseTree tree(0);
  tree.leads = false;
  tree.Settle();
  tree.leads = true;
  tree.Settle();
  EXPECT_EQ(tree.authority->ClosedUntil(), tree.now + kDuration);
  EXPECT_EQ(tree.Write(), kDuration);
}

TEST(LeaseAgent, NoWriteWaitsForARelayThatHasDrained) {
  LeaseTree tree;
  tree.nodes[1].agent.Drain();
  tree.Settle();
  tree.nodes[1].paused = true;
  EXPECT_EQ(tree.Write(), 0);
}

TEST(LeaseAgent, ARelayHasDrainedOnlyOnceItsChildrenHaveReleased) {
  LeaseTree tree;
  tree.nodes[3].paused = true;
  tree.nodes[1].agent.Drain();
  tree.Settle();
  EXPECT_FALSE(tree.nodes[1].agent.drained());
  EXPECT_EQ(tree.Writable() & kSlotA, 0U);
  tree.nodes[3].paused = false;
  tree.Settle();
  EXPECT_TRUE(tree.nodes[1].agent.drained());
  EXPECT_NE(tree.Writable() & kSlotA, 0U);
}

TEST(LeaseAgent, NoWriteWaitsForAGrantThatAStoppedRelayNeverReceived) {
  LeaseTree tree;
  LeaseTree::Node& relay = tree.nodes[1];
  relay.paused = true;
  tree.Pass(kDuration / 4);
  ASSERT_FALSE(std::exchange(relay.from_above, {}).empty());
  relay.paused = false;
  relay.agent.Drain();
  tree.Settle();
  relay.paused = true;
  EXPECT_EQ(tree.Write(), 0);
}

TEST(LeaseAgent, ANodeWithAnotherListHoldsNothing) {
  LeaseTree tree;
  tree.nodes[2].agent.SetList(ListOf({"0", "a/", "b/"}));
  EXPECT_FALSE(tree.Holds(2));
  tree.Pass(kDuration);
  EXPECT_FALSE(tree.Holds(2));
}

TEST(LeaseAgent, TheLeaderReportsTheNodesThatReadAndTheSumOfTheirReads) {
  LeaseTree tree;
  tree.nodes[2].agent.CountReads({.local_reads = 5, .fallback_reads = 1});
  tree.nodes[3].agent.CountReads({.local_reads = 2});
  tree.Pass(kDuration);
  EXPECT_EQ(tree.report, (std::vector<PrefixUse>{{0, 2, {NodeId(3), NodeId(4)}, 7, 1}, {1}}));
  tree.nodes[2].reads = tree.nodes[3].reads = 0;
  tree.Settle();
  EXPECT_EQ(tree.report.at(0), (PrefixUse{0, 0, {}, 7, 1}));
  const std::size_t messages = tree.leader_messages;
  tree.Pass(2 * kDuration);
  EXPECT_EQ(tree.leader_messages, messages) << "nothing is sent without readers";
}

TEST(LeaseAgent, TheLeadersMessagesDoNotDependOnTheLearnersBehindARelay) {
  LeaseTree few(1);
  LeaseTree many(12);
  for (LeaseTree* tree : {&few, &many}) {
    tree->Write();
    tree->Pass(kDuration);
  }
  EXPECT_EQ(many.leader_messages, few.leader_messages);
  EXPECT_EQ(many.report.at(0).holders, 12U);
  EXPECT_EQ(many.report.at(0).named.size(), kHoldersNamedMax);
}

TEST(LeaseAgent, AReelectedLeaderDoesNotReportTheHoldersOfItsEarlierTerm) {
  LeaseTree tree;
  ASSERT_EQ(tree.report.at(0).holders, 2U);
  tree.leads = false;
  tree.nodes[2].reads = tree.nodes[3].reads = 0;
  tree.Pass(kDuration);
  tree.leads = true;
  tree.Pass(kDuration);
  EXPECT_EQ(tree.report.at(0).holders, 0U);
}

}  // namespace
}  // namespace coppice::voter
