#include "common/ui/capacity.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "common/ui/testing/polled_cluster.h"

namespace coppice::ui {
namespace {

using testing::HasSubstr;

constexpr NodeLoad kFullBatches = {
    .mean = 98, .busiest = 98, .apply = 28, .entries = 400'000, .syncs = 2000};
constexpr NodeLoad kSlowSyncs = {.sync = 99, .entries = 25'000, .sync_us = 4'950'000, .syncs = 250};

class CapacityTest : public testing::Test, public PolledCluster {
 protected:
  void Reads(const std::string& name, std::uint64_t busy) {
    Node(name).load = {.mean = busy, .busiest = busy, .reads = 1000 * busy};
  }
  std::string Text() const { return FindCapacity(views()).verdict.value_or(Verdict()).text; }
};

TEST_F(CapacityTest, NamesTheBusierSaturatedTier) {
  Reads("p1", 79);
  Reads("l1", 79);
  EXPECT_EQ(Text(), "");
  Reads("l1", 82);
  EXPECT_EQ(Text(), "Limited by the learners (82% busy): add a learner.");
  Reads("p1", 94);
  EXPECT_EQ(Text(), "Limited by the proxies (94% busy): add a proxy.");
}

TEST_F(CapacityTest, ABacklogOfNewcomersPrecedesTheBusyTimeThatItCauses) {
  Node("p1").handshakes_waiting = 249;
  Node("l1").logins_waiting = 9;
  EXPECT_EQ(Text(), "");
  Reads("l1", 99);
  Node("l1").logins_waiting = 60;
  EXPECT_THAT(Text(), HasSubstr("Limited by logins at l1 (60 waiting)"));
  Node("p1").handshakes_waiting = 1200;
  EXPECT_THAT(Text(), HasSubstr("Limited by TLS handshakes at p1 (1200 waiting)"));
  EXPECT_EQ(FindCapacity(views()).verdict.value_or(Verdict{kDisks, ""}).resource, kProxies);
}

TEST_F(CapacityTest, LearnersAreFullOnceReadsOverflowToTheVoters) {
  Reads("l1", 76);
  Reads("v2", 20);
  EXPECT_EQ(Text(), "Limited by the learners (76% busy): add a learner.");
}

TEST_F(CapacityTest, OneHotNodeOrThreadNeedsNoNewNode) {
  Reads("l1", 99);
  Reads("l2", 5);
  EXPECT_THAT(Text(), HasSubstr("reads at l1 alone"));
  Node("p1").load = {.mean = 6, .busiest = 100};
  EXPECT_THAT(Text(), HasSubstr("one thread of p1"));
  Reads("p2", 99);
  EXPECT_THAT(Text(), HasSubstr("p2 alone"));
}

TEST_F(CapacityTest, OneFullLoopAmongIdleOnesNeedsMoreConnections) {
  Node("l1").load = {.mean = 7, .busiest = 99, .core = 1, .reads = 500'000};
  EXPECT_EQ(Text(),
            "Limited by one thread of l1 (99% busy): spread the load over more connections. "
            "Other threads have capacity.");
  Node("l1").load->busiest = 76;
  EXPECT_EQ(Text(), "");
  Reads("v2", 60);
  EXPECT_THAT(Text(), HasSubstr("more connections")) << "a proxy sends the excess to a voter";
  Node("l1").load->mean = 68;
  EXPECT_THAT(Text(), HasSubstr("add a learner"));
  Node("l1").load = {.mean = 7, .busiest = 99, .reads = 500'000};
  Reads("l2", 0);
  EXPECT_THAT(Text(), HasSubstr("one thread of l1"));
}

TEST_F(CapacityTest, WritesOnOneConnectionDoNotSaturateTheLeader) {
  Node("v1").load = {
      .mean = 7, .busiest = 99, .core = 50, .apply = 25, .entries = 400'000, .syncs = 2000};
  EXPECT_THAT(Text(), HasSubstr("one thread of v1"));
  EXPECT_EQ(FindCapacity(views()).utilization[kLeader], 50);
}

TEST_F(CapacityTest, EachWriteStageLimitsEachKindOfNode) {
  for (const WriteStage& stage : kWriteStages) {
    for (const char* name : {"v1", "v2", "l1"}) {
      NodeLoad& load = *Node(name).load;
      load = {.mean = 99,
              .busiest = 99,
              .core = 40,
              .apply = 50,
              .entries = 400'000,
              .syncs = 2000,
              .reads = 900'000};
      load.*stage.busy = 98;
      EXPECT_THAT(Text(), HasSubstr("faster CPUs"))
          << "busy readers hide " << stage.name << " at " << name;
      load.mean = load.busiest = 13;
      EXPECT_THAT(Text(), HasSubstr("98% busy in the " + std::string(stage.name) + " stage"))
          << name;
      load = {};
    }
  }
}

TEST_F(CapacityTest, StagesThatFillTheCpusTogetherNeedNoLearner) {
  Node("l1").load = {.mean = 99,
                     .busiest = 99,
                     .core = 50,
                     .apply = 70,
                     .reads = 100,
                     .engine = 60,
                     .cpu = 99,
                     .serving = 4};
  EXPECT_THAT(Text(), HasSubstr("applying writes at l1 (99% busy)"));
  Node("l1").load = {.mean = 99, .busiest = 99, .core = 5, .reads = 100, .cpu = 99, .serving = 95};
  EXPECT_THAT(Text(), HasSubstr("add a learner"));
}

TEST_F(CapacityTest, AllStarvedNodesAreNamedWithTheCause) {
  Reads("l1", 60);
  Reads("l2", 70);
  Reads("l3", 5);
  Node("l1").load->cpu_wait = 40;
  Node("l2").load->cpu_wait = 60;
  EXPECT_EQ(Text(), "") << "they keep up";
  Node("l2").load->mean = Node("l2").load->busiest = 95;
  EXPECT_THAT(Text(), HasSubstr("CPU contention at l2 and l1 (waiting for a CPU 50% of the time)"));
  Reads("p1", 99);
  EXPECT_THAT(Text(), HasSubstr("add a proxy")) << "the proxy does not wait";
}

TEST_F(CapacityTest, ThreadsThatWaitForEachOtherAreNotStarved) {
  Reads("l1", 99);
  Node("l1").load->cpu_wait = 50;
  Node("l1").load->cpu = 50;
  EXPECT_THAT(Text(), HasSubstr("CPU contention at l1 ("));
  Node("l1").load->cpu = 98;
  EXPECT_THAT(Text(), HasSubstr("add a learner"));
}

TEST_F(CapacityTest, SeveralHotNodesAreNotAlone) {
  for (const char* name : {"l1", "l2"}) Reads(name, 95);
  for (const char* name : {"l8", "l9"}) Reads(name, 0);
  EXPECT_THAT(Text(), HasSubstr("reads at l1 and l2 (95% busy): spread their clients"));
  for (const char* name : {"l3", "l4", "l5", "l6"}) Reads(name, 95);
  EXPECT_THAT(Text(), HasSubstr("reads at l1, l2, l3, l4 and 2 more ("));
}

TEST_F(CapacityTest, VotersThatAreBusyWithReadsNeedALearner) {
  Reads("v2", 78);
  Reads("v3", 78);
  EXPECT_EQ(Text(), "Limited by reads at the voters (78% busy): add a learner.");
  Node("l1").load.reset();
  EXPECT_EQ(Text(), "") << "a learner without a load may be idle";
}

TEST_F(CapacityTest, ALoneVoterIsFullOnceProxiesQueueBehindItsReserve) {
  Lose("v2");
  Lose("v3");
  Reads("v1", 50);
  Reads("p1", 30);
  EXPECT_EQ(Text(), "");
  Node("p1").load->queued_reads = 10'000;
  EXPECT_THAT(Text(), HasSubstr("add a learner"));
}

TEST_F(CapacityTest, LearnersThatApplyWritesAreNotHelpedByMore) {
  Node("l1").load = {.mean = 97, .busiest = 97, .apply = 60, .entries = 400'000, .reads = 300'000};
  EXPECT_THAT(Text(), HasSubstr("applying writes at l1"));
  Node("l1").load = {.mean = 97, .busiest = 97, .apply = 30, .entries = 20'000};
  EXPECT_EQ(Text(), "") << "its batches can grow";
  Node("l1").load->apply = 70;
  Node("l1").state->ready = false;
  EXPECT_EQ(Text(), "") << "it is catching up";
}

TEST_F(CapacityTest, AFewCostlyListsAreReads) {
  Node("l1").load = {.mean = 97, .busiest = 97, .apply = 3, .entries = 5000, .reads = 50};
  EXPECT_THAT(Text(), HasSubstr("add a learner"));
}

TEST_F(CapacityTest, ASaturatedLeaderPrecedesAdviceToAddNodes) {
  Reads("p1", 100);
  Node("v1").load = kFullBatches;
  EXPECT_THAT(Text(), HasSubstr("the leader's CPU (98% busy)"));
  Node("v1").load = {
      .mean = 10, .busiest = 10, .core = 95, .apply = 50, .entries = 900, .syncs = 300};
  EXPECT_THAT(Text(), HasSubstr("the leader's CPU (95% busy in the core stage)")) << "large values";
}

TEST_F(CapacityTest, ASequentialWriterLeavesHeadroom) {
  Node("v1").load = {
      .mean = 100, .busiest = 100, .apply = 15, .entries = 20'000, .syncs = 20'000, .reads = 5};
  EXPECT_EQ(Text(), "");
  Node("v1").load = kSlowSyncs;
  Node("v1").load->entries = kSlowSyncs.syncs;
  EXPECT_EQ(Text(), "");
}

TEST_F(CapacityTest, DisksCountIfACommitWaitsForThem) {
  Node("v2").load = kSlowSyncs;
  EXPECT_EQ(Text(), "");
  Node("v1").load = kSlowSyncs;
  EXPECT_THAT(Text(), HasSubstr("disks (99% busy)"));
  Node("v1").load->syncs = 2500;
  EXPECT_EQ(Text(), "") << "a fast disk syncs all the time too";
  Lose("v3");
  EXPECT_THAT(Text(), HasSubstr("disks"));
}

TEST_F(CapacityTest, MemoryComesFirstOnceTheDataDoesNotFit) {
  Node("v2").memory_limit_bytes = 100;
  Node("v2").memory_needed_bytes = 92;
  EXPECT_THAT(Text(), HasSubstr("memory (v2 needs 92%"));
  Reads("p1", 94);
  EXPECT_THAT(Text(), HasSubstr("proxies"));
  Node("v2").memory_needed_bytes = 101;
  EXPECT_THAT(Text(), HasSubstr("memory"));
}

TEST_F(CapacityTest, WithoutALeaderThereIsUtilizationButNoVerdict) {
  Reads("p1", 94);
  for (const char* name : {"v1", "v2", "v3", "p1"}) Node(name).state.emplace();
  EXPECT_EQ(Text(), "");
  EXPECT_EQ(FindCapacity(views()).utilization[kProxies], 94);
  EXPECT_FALSE(FindCapacity({}).utilization[kDisks]);
}

}  // namespace
}  // namespace coppice::ui
