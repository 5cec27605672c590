#include "common/ui/capacity.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "common/ui/load_window.h"
#include "common/ui/testing/polled_cluster.h"

namespace coppice::ui {
namespace {

using testing::HasSubstr;

constexpr char kFullBatches[] = "mean: 98 busiest: 98 apply: 28 entries: 400000 syncs: 2000";
constexpr char kSlowSyncs[] = "sync: 99 entries: 25000 sync_us: 4950000 syncs: 250";

class CapacityTest : public testing::Test, public PolledCluster {
 protected:
  void Reads(const std::string& name, std::uint64_t busy) {
    LoadOf(name).Clear();
    LoadOf(name).set_mean(busy);
    LoadOf(name).set_busiest(busy);
    LoadOf(name).set_reads(1000 * busy);
  }
  void SetLoad(const std::string& name, const std::string& text) {
    LoadOf(name) = FromText<NodeLoad>(text);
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
  Node("p1").set_handshakes_waiting(249);
  Node("l1").set_logins_waiting(9);
  EXPECT_EQ(Text(), "");
  Reads("l1", 99);
  Node("l1").set_logins_waiting(60);
  EXPECT_THAT(Text(), HasSubstr("Limited by logins at l1 (60 waiting)"));
  Node("p1").set_handshakes_waiting(1200);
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
  SetLoad("p1", "mean: 6 busiest: 100");
  EXPECT_THAT(Text(), HasSubstr("one thread of p1"));
  Reads("p2", 99);
  EXPECT_THAT(Text(), HasSubstr("p2 alone"));
}

TEST_F(CapacityTest, OneFullLoopAmongIdleOnesNeedsMoreConnections) {
  SetLoad("l1", "mean: 7 busiest: 99 core: 1 reads: 500000");
  EXPECT_EQ(Text(),
            "Limited by one thread of l1 (99% busy): spread the load over more connections. "
            "Other threads have capacity.");
  LoadOf("l1").set_busiest(76);
  EXPECT_EQ(Text(), "");
  Reads("v2", 60);
  EXPECT_THAT(Text(), HasSubstr("more connections")) << "a proxy sends the excess to a voter";
  LoadOf("l1").set_mean(68);
  EXPECT_THAT(Text(), HasSubstr("add a learner"));
  SetLoad("l1", "mean: 7 busiest: 99 reads: 500000");
  Reads("l2", 0);
  EXPECT_THAT(Text(), HasSubstr("one thread of l1"));
}

TEST_F(CapacityTest, WritesOnOneConnectionDoNotSaturateTheLeader) {
  SetLoad("v1", "mean: 7 busiest: 99 core: 50 apply: 25 entries: 400000 syncs: 2000");
  EXPECT_THAT(Text(), HasSubstr("one thread of v1"));
  EXPECT_EQ(FindCapacity(views()).utilization[kLeader], 50);
}

TEST_F(CapacityTest, EachWriteStageLimitsEachKindOfNode) {
  for (const WriteStage& stage : kWriteStages) {
    for (const char* name : {"v1", "v2", "l1"}) {
      NodeLoad& load = LoadOf(name);
      SetLoad(name,
              "mean: 99 busiest: 99 core: 40 apply: 50 entries: 400000 syncs: 2000 reads: 900000");
      (load.*stage.set_busy)(98);
      EXPECT_THAT(Text(), HasSubstr("faster CPUs"))
          << "busy readers hide " << stage.name << " at " << name;
      load.set_mean(13);
      load.set_busiest(13);
      EXPECT_THAT(Text(), HasSubstr("98% busy in the " + std::string(stage.name) + " stage"))
          << name;
      load.Clear();
    }
  }
}

TEST_F(CapacityTest, StagesThatFillTheCpusTogetherNeedNoLearner) {
  SetLoad("l1", "mean: 99 busiest: 99 core: 50 apply: 70 reads: 100 engine: 60 cpu: 99 serving: 4");
  EXPECT_THAT(Text(), HasSubstr("applying writes at l1 (99% busy)"));
  SetLoad("l1", "mean: 99 busiest: 99 core: 5 reads: 100 cpu: 99 serving: 95");
  EXPECT_THAT(Text(), HasSubstr("add a learner"));
}

TEST_F(CapacityTest, AllStarvedNodesAreNamedWithTheCause) {
  Reads("l1", 60);
  Reads("l2", 70);
  Reads("l3", 5);
  LoadOf("l1").set_cpu_wait(40);
  LoadOf("l2").set_cpu_wait(60);
  EXPECT_EQ(Text(), "") << "they keep up";
  LoadOf("l2").set_mean(95);
  LoadOf("l2").set_busiest(95);
  EXPECT_THAT(Text(), HasSubstr("CPU contention at l2 and l1 (waiting for a CPU 50% of the time)"));
  Reads("p1", 99);
  EXPECT_THAT(Text(), HasSubstr("add a proxy")) << "the proxy does not wait";
}

TEST_F(CapacityTest, ThreadsThatWaitForEachOtherAreNotStarved) {
  Reads("l1", 99);
  LoadOf("l1").set_cpu_wait(50);
  LoadOf("l1").set_cpu(50);
  EXPECT_THAT(Text(), HasSubstr("CPU contention at l1 ("));
  LoadOf("l1").set_cpu(98);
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
  Node("l1").clear_load();
  EXPECT_EQ(Text(), "") << "a learner without a load may be idle";
}

TEST_F(CapacityTest, ALoneVoterIsFullOnceProxiesQueueBehindItsReserve) {
  Lose("v2");
  Lose("v3");
  Reads("v1", 50);
  Reads("p1", 30);
  EXPECT_EQ(Text(), "");
  LoadOf("p1").set_queued_reads(10'000);
  EXPECT_THAT(Text(), HasSubstr("add a learner"));
}

TEST_F(CapacityTest, LearnersThatApplyWritesAreNotHelpedByMore) {
  SetLoad("l1", "mean: 97 busiest: 97 apply: 60 entries: 400000 reads: 300000");
  EXPECT_THAT(Text(), HasSubstr("applying writes at l1"));
  SetLoad("l1", "mean: 97 busiest: 97 apply: 30 entries: 20000");
  EXPECT_EQ(Text(), "") << "its batches can grow";
  LoadOf("l1").set_apply(70);
  StateOf("l1").set_ready(false);
  EXPECT_EQ(Text(), "") << "it is catching up";
}

TEST_F(CapacityTest, AFewCostlyListsAreReads) {
  SetLoad("l1", "mean: 97 busiest: 97 apply: 3 entries: 5000 reads: 50");
  EXPECT_THAT(Text(), HasSubstr("add a learner"));
}

TEST_F(CapacityTest, ASaturatedLeaderPrecedesAdviceToAddNodes) {
  Reads("p1", 100);
  SetLoad("v1", kFullBatches);
  EXPECT_THAT(Text(), HasSubstr("the leader's CPU (98% busy)"));
  SetLoad("v1", "mean: 10 busiest: 10 core: 95 apply: 50 entries: 900 syncs: 300");
  EXPECT_THAT(Text(), HasSubstr("the leader's CPU (95% busy in the core stage)")) << "large values";
}

TEST_F(CapacityTest, ASequentialWriterLeavesHeadroom) {
  SetLoad("v1", "mean: 100 busiest: 100 apply: 15 entries: 20000 syncs: 20000 reads: 5");
  EXPECT_EQ(Text(), "");
  SetLoad("v1", kSlowSyncs);
  LoadOf("v1").set_entries(LoadOf("v1").syncs());
  EXPECT_EQ(Text(), "");
}

TEST_F(CapacityTest, DisksCountIfACommitWaitsForThem) {
  SetLoad("v2", kSlowSyncs);
  EXPECT_EQ(Text(), "");
  SetLoad("v1", kSlowSyncs);
  EXPECT_THAT(Text(), HasSubstr("disks (99% busy)"));
  LoadOf("v1").set_syncs(2500);
  EXPECT_EQ(Text(), "") << "a fast disk syncs all the time too";
  Lose("v3");
  EXPECT_THAT(Text(), HasSubstr("disks"));
}

TEST_F(CapacityTest, MemoryComesFirstOnceTheDataDoesNotFit) {
  Node("v2").set_memory_limit_bytes(100);
  Node("v2").set_memory_needed_bytes(92);
  EXPECT_THAT(Text(), HasSubstr("memory (v2 needs 92%"));
  Reads("p1", 94);
  EXPECT_THAT(Text(), HasSubstr("proxies"));
  Node("v2").set_memory_needed_bytes(101);
  EXPECT_THAT(Text(), HasSubstr("memory"));
}

TEST_F(CapacityTest, WithoutALeaderThereIsUtilizationButNoVerdict) {
  Reads("p1", 94);
  for (const char* name : {"v1", "v2", "v3", "p1"}) StateOf(name).Clear();
  EXPECT_EQ(Text(), "");
  EXPECT_EQ(FindCapacity(views()).utilization[kProxies], 94);
  EXPECT_FALSE(FindCapacity({}).utilization[kDisks]);
}

}  // namespace
}  // namespace coppice::ui
