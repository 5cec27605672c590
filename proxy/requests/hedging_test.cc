// Slow backends: hedged reads, ejection and probes, on a fake clock.
#include <gtest/gtest.h>

#include <string>

#include "common/base/coding.h"
#include "proxy/testing/timed_cluster.h"

namespace coppice::proxy {
namespace {

constexpr Micros kMs = kMillisecond;
constexpr Micros kForEver = 3600 * kSecond;

// Three learners, of which the first serves. A linearizable read takes 2 ms.
class HedgingTest : public TimedClusterTest {
 protected:
  HedgingTest() {
    AddLearner();
    for (TimedNode& node : nodes) node.round = 1800;
  }

  // A TxnRequest with one operation: field 1 of a RequestOp is a range, field 2 a put.
  static std::string TxnOf(std::uint32_t field) {
    std::string key;
    std::string op;
    std::string txn;
    PutBytesField(key, 1, "k");
    PutBytesField(op, field, key);
    PutBytesField(txn, 2, op);
    return txn;
  }

  TimedNode& first = AddLearner();
  TimedNode& second = AddLearner();
};

TEST_F(HedgingTest, HealthyLearnersGetNoHedgesOrProbes) {
  Start();
  const Load load = Read(4, 2 * kSecond);
  EXPECT_EQ(first.asked, static_cast<int>(load.latencies.size()));
  EXPECT_EQ(Total("hedged"), 0U);
  EXPECT_EQ(first.probes, 0);
}

TEST_F(HedgingTest, AStutteringLearnerIsEjectedUntilItRecovers) {
  Start();
  first.Stutter(200 * kMs, 250 * kMs);
  EXPECT_LT(Read(1, 10 * kSecond).Max(), 50 * kMs);
  EXPECT_EQ(Total("ejections"), 1U);
  EXPECT_EQ(Total("readmissions"), 0U);
  EXPECT_LT(first.probes, 20) << "about one a second";
  first.StopFor(0);
  network.RunFor(3 * kSecond);
  EXPECT_EQ(Total("readmissions"), 1U);
  const Outcome& outcome = Ask(api::Method::kRange, "k");
  network.RunFor(10 * kMs);
  EXPECT_EQ(outcome.body, "4");
}

TEST_F(HedgingTest, WithoutHedgesClientsSpendMostOfTheirTimeAtAStutteringLearner) {
  options.hedging.burst = 0;
  Start();
  first.Stutter(200 * kMs, 250 * kMs);
  EXPECT_GT(Read(1, 2 * kSecond).ShareOfTimeAbove(50 * kMs), 0.8);
}

TEST_F(HedgingTest, ManyClientsLeaveAStutteringLearner) {
  Start();
  first.Stutter(200 * kMs, 250 * kMs);
  EXPECT_LT(Read(50, 500 * kMs).ShareOfTimeAbove(50 * kMs), 0.1);
}

TEST_F(HedgingTest, ReadsLeaveAHungLearnerWithinATenthOfASecond) {
  Start();
  const Load load = Read(100, 300 * kMs, ReadMode::kLinearizable, [&] {
    network.RunFor(50 * kMs);
    first.StopFor(kForEver);
  });
  EXPECT_LT(load.Max(), 100 * kMs);
  EXPECT_LE(Total("hedged"), 20U) << "the others move when the learner is ejected";
}

TEST_F(HedgingTest, ALoneReadSurvivesTwoHungLearners) {
  Start();
  for (TimedNode* node : {&first, &second}) node->StopFor(kForEver);
  EXPECT_LT(Read(1, 300 * kMs).Max(), 50 * kMs);
}

TEST_F(HedgingTest, MoreReadsThanTheBudgetCoversSurviveTwoHungLearners) {
  Start();
  for (TimedNode* node : {&first, &second}) node->StopFor(kForEver);
  EXPECT_LT(Read(100, 100 * kMs).Max(), 50 * kMs);
  EXPECT_EQ(Total("ejections"), 1U) << "the second is only avoided until it reports";
}

TEST_F(HedgingTest, ReadsLeaveHungLearnersWithoutABudgetOnceTheirReportsAreMissing) {
  options.hedging.burst = 0;
  Start();
  for (TimedNode* node : {&first, &second}) node->StopFor(kForEver);
  EXPECT_LT(Read(10, 100 * kMs).Max(), 400 * kMs);
}

TEST_F(HedgingTest, ReadsThatAreSpreadSurviveTwoHungLearners) {
  first.state.busy = 60;
  Start();
  const Load load = Read(200, 150 * kMs, ReadMode::kLinearizable, [&] {
    network.RunFor(20 * kMs);
    for (TimedNode* node : {&first, &second}) node->StopFor(kForEver);
  });
  EXPECT_LT(load.Max(), 100 * kMs);
}

TEST_F(HedgingTest, ReadsLeaveAHungLearnerThoughAllOtherNodesAreFull) {
  for (TimedNode& node : nodes) node.state.reads_max = 8;
  Start();
  const Load load = Read(100, 400 * kMs, ReadMode::kLinearizable, [&] {
    network.RunFor(50 * kMs);
    first.StopFor(kForEver);
  });
  EXPECT_LT(load.Max(), 100 * kMs);
}

TEST_F(HedgingTest, ALearnerWithSlowRoundsIsProbedWithLinearizableReads) {
  first.round = 120 * kMs;
  Start();
  EXPECT_LT(Read(1, 4 * kSecond).Max(), 50 * kMs);
  EXPECT_EQ(Total("ejections"), 1U);
  EXPECT_EQ(Total("readmissions"), 0U);
}

TEST_F(HedgingTest, ALearnerThatSlowsDownGraduallyIsEjected) {
  Start();
  for (first.round = 10 * kMs; first.round < 80 * kMs; first.round += 10 * kMs) Read(20, kSecond);
  EXPECT_EQ(Total("ejections"), 1U);
}

TEST_F(HedgingTest, SlownessEverywhereEjectsNobodyAndCostsFewHedges) {
  Start();
  for (TimedNode& node : nodes) node.round = 100 * kMs;
  const Load load = Read(100, 5 * kSecond);
  EXPECT_GT(Total("hedged"), 0U);
  EXPECT_LE(Total("hedged"), 20 + load.latencies.size() * 3 / 100);
  EXPECT_EQ(Total("ejections"), 0U);
}

TEST_F(HedgingTest, AQueueAtASaturatedLearnerIsNotHedged) {
  first.cost = kMs;
  first.state.reads_max = 100;
  Start();
  EXPECT_GE(Read(90, 3 * kSecond).Max(), 90 * kMs);
  EXPECT_EQ(Total("hedged"), 0U);
}

TEST_F(HedgingTest, StallsOfACpuQuotaAreNotHedged) {
  Start();
  first.Stutter(18 * kMs, 20 * kMs);
  Read(4, 3 * kSecond);
  EXPECT_EQ(Total("hedged"), 0U);
}

// 100 clients fill the three learners and spill to a follower.
class CrowdedTest : public HedgingTest {
 protected:
  CrowdedTest() {
    for (TimedNode& node : nodes) node.state.reads_max = 30;
  }
};

TEST_F(CrowdedTest, ThrottledLearnersAreNotEjectedOneAfterAnother) {
  Start();
  for (std::size_t id = 4; id <= 6; ++id) Node(id).Stutter(80 * kMs, 100 * kMs);
  Read(100, 1500 * kMs, ReadMode::kLinearizable, [this] {
    network.RunFor(300 * kMs);
    for (std::size_t id = 4; id <= 6; ++id) Node(id).state.busy = 100;
  });
  EXPECT_EQ(Total("ejections"), 0U);
}

TEST_F(CrowdedTest, LoadedLearnersThatAreThrottledInTurnAreNotEjected) {
  for (std::size_t id = 4; id <= 6; ++id) Node(id).state.busy = 100;
  Start();
  for (std::size_t id = 4; id <= 6; ++id) {
    Node(id).Stutter(60 * kMs, 100 * kMs);
    network.RunFor(33 * kMs);
  }
  Read(20, kSecond);
  EXPECT_GT(Total("hedges_won"), 3U);
  EXPECT_EQ(Total("ejections"), 0U);
}

TEST_F(CrowdedTest, ABusyLearnerThatHangsIsEjected) {
  first.state.busy = second.state.busy = 100;
  Start();
  first.StopFor(kForEver);
  EXPECT_LT(Read(100, 300 * kMs).Max(), 300 * kMs);
  EXPECT_EQ(Total("ejections"), 1U);
}

TEST_F(CrowdedTest, ASlowLearnerWithSpareTimeIsEjectedAndStaysOut) {
  first.round = 150 * kMs;
  Start();
  Read(100, 2 * kSecond);
  EXPECT_EQ(Total("ejections"), 1U);
  EXPECT_EQ(Total("readmissions"), 0U);
}

TEST_F(CrowdedTest, ARecoveredLearnerReturnsAfterAFewProbes) {
  Start();
  first.StopFor(100 * kMs);
  Read(4, 50 * kMs);
  ASSERT_EQ(Total("ejections"), 1U);
  Read(100, 600 * kMs);
  EXPECT_EQ(Total("readmissions"), 1U);
}

TEST_F(HedgingTest, AnEjectedLearnerStillTakesWhatTheOthersHaveNoRoomFor) {
  for (TimedNode& node : nodes) node.state.reads_max = 4;
  first.round = 100 * kMs;
  Start();
  Read(1, kSecond);
  ASSERT_EQ(Total("ejections"), 1U);
  const int before = first.asked;
  Read(20, 10 * kMs);
  EXPECT_EQ(first.asked, before);
  Read(24, 10 * kMs);
  EXPECT_EQ(first.asked, before + 4);
}

TEST_F(HedgingTest, AnExpensiveReadIsNotHedgedWhileLaterOnesAreAnswered) {
  Start();
  const Outcome& outcome = Ask(api::Method::kRange, "expensive");
  Read(1, 400 * kMs);
  EXPECT_EQ(outcome.body, "4");
  EXPECT_EQ(Total("hedged"), 0U);
}

TEST_F(HedgingTest, OnlyRangesAndReadOnlyTransactionsAreHedged) {
  Start();
  Node(1).StopFor(500 * kMs);
  first.StopFor(500 * kMs);
  for (const auto method : {api::Method::kPut, api::Method::kDeleteRange, api::Method::kLeaseGrant,
                            api::Method::kLeaseKeepAlive, api::Method::kSnapshot}) {
    Ask(method, "");
  }
  Ask(api::Method::kTxn, TxnOf(2));
  const Outcome& read = Ask(api::Method::kTxn, TxnOf(1));
  network.RunFor(kSecond);
  EXPECT_EQ(read.body, "5");
  EXPECT_EQ(Total("hedged"), 1U);
  for (const Outcome& outcome : outcomes) EXPECT_EQ(outcome.answers, 1);
}

TEST_F(HedgingTest, AHedgeAnswersTheClientsOfASharedReadAndNoLaterOnes) {
  Start();
  first.StopFor(500 * kMs);
  second.round = Node(6).round = 100 * kMs;
  const Outcome& one = Ask(api::Method::kRange, "k");
  const Outcome& other = Ask(api::Method::kRange, "k");
  network.RunFor(100 * kMs);
  const Outcome& later = Ask(api::Method::kRange, "k");
  network.RunFor(50 * kMs);
  EXPECT_EQ(one.body + other.body, "55");
  EXPECT_EQ(later.answers, 0);
  network.RunFor(kSecond);
  for (const Outcome& outcome : outcomes) EXPECT_EQ(outcome.answers, 1);
}

// A retry that waits for capacity can be joined. The hedge was sent before that client arrived.
TEST_F(HedgingTest, AHedgeDoesNotAnswerTheRetryOfItsRead) {
  for (TimedNode& node : nodes) {
    node.state.reads_max = 1;
    node.round = 400 * kMs;
  }
  second.round = 200 * kMs;
  options.hedging.burst = 1;
  Start();
  first.StopFor(100 * kMs);
  first.refusal = MakeStatus(StatusCode::kUnavailable, "no leader");
  Ask(api::Method::kRange, "k");
  network.RunFor(50 * kMs);
  ASSERT_EQ(second.asked, 1);
  for (const char* key : {"a", "b", "c", "d"}) Ask(api::Method::kRange, key);
  network.RunFor(51 * kMs);
  const Outcome& later = Ask(api::Method::kRange, "k");
  ASSERT_EQ(Total("coalesced"), 1U);
  network.RunFor(150 * kMs);
  EXPECT_EQ(later.answers, 0);
  network.RunFor(2 * kSecond);
  EXPECT_EQ(later.answers, 1);
  EXPECT_TRUE(later.status.ok()) << later.status;
}

TEST_F(HedgingTest, AHedgesErrorDoesNotFailTheRead) {
  Start();
  first.StopFor(200 * kMs);
  second.refusal = MakeStatus(StatusCode::kPermissionDenied, "etcdserver: permission denied");
  const Outcome& outcome = Ask(api::Method::kRange, "k");
  network.RunFor(kSecond);
  EXPECT_EQ(second.asked, 1);
  EXPECT_EQ(outcome.body, "4");
  EXPECT_EQ(outcome.answers, 1);
}

TEST_F(HedgingTest, ASharedAnswerInPartsComesFromOneBackend) {
  for (TimedNode* node : {&first, &second}) node->padding.assign(2U << 20, 'x');
  second.host.round_trip = 900;
  Start();
  first.StopFor(31 * kMs);  // its parts begin while those of the hedge arrive
  second.round = 0;
  Ask(api::Method::kRange, "k");
  Ask(api::Method::kRange, "k");
  network.RunFor(kSecond);
  ASSERT_EQ(Total("hedges_won"), 1U);
  for (const Outcome& outcome : outcomes) {
    EXPECT_EQ(outcome.answers, 1);
    EXPECT_TRUE(outcome.body == "5" + second.padding);
  }
  EXPECT_EQ(proxy->pool().BeginTurn(network.Now()), 0U) << "the other answer was canceled";
}

TEST_F(HedgingTest, WatchesAvoidAnEjectedLearner) {
  Start();
  first.Stutter(200 * kMs, 250 * kMs);
  Read(1, kSecond);
  for (std::uint64_t range = 0; range < 50; ++range) EXPECT_GT(WatchedAt(range), 4U);
}

}  // namespace
}  // namespace coppice::proxy
