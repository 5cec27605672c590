#include "voter/attach/cutover_machine.h"

#include <gtest/gtest.h>

#include <utility>
#include <variant>

#include "common/auth/testing/test_rules.h"
#include "voter/attach/fence.h"

namespace coppice::attach {
namespace {

using enum CutoverMachine::Phase;
using mvcc::AttachMode;

// CutoverRig plays the log and etcd for a machine.
struct CutoverRig {
  explicit CutoverRig(CutoverMachine::Phase phase, Time start = 0) : now(start) {
    rules.Apply(auth::RootAndAlice());
    replica.rules = rules.now;
    replica.voters = 3;
    replica.state.mode = AttachMode::kFollowing;
    if (phase == kIdle) return;
    EXPECT_TRUE(machine.Start(replica, /*usable=*/true, /*force=*/false).ok());
    Step();
    RunTo(phase);
  }

  CutoverMachine::Phase Step(Micros later = 0) {
    auto effects = machine.Step(now += later, replica, {usable, !proposal, lifted, &work});
    EXPECT_FALSE(effects.proposal && proposal);
    EXPECT_GT(machine.NextDeadline(), now);
    if (effects.proposal) proposal = std::move(effects.proposal);
    if (effects.begin_work) {
      work = {.pending = 1, .rules = rules.now, .mark = {.revision = replica.revision}};
      raised += machine.phase() == kRaising ? 1 : 0;
    }
    return machine.phase();
  }
  // Applies the proposal and ends the work.
  CutoverMachine::Phase Succeed(Micros later = Fence::kNotice) {
    if (const auto* op = proposal ? std::get_if<mvcc::AttachOp>(&*proposal) : nullptr) {
      replica.state = op->state;
    }
    proposal.reset();
    work.pending = 0;
    return Step(later);
  }
  AttachMode RunTo(CutoverMachine::Phase phase) {
    for (int i = 0; i < 30 && machine.phase() != phase; ++i) Succeed();
    EXPECT_EQ(machine.phase(), phase);
    return replica.mode();
  }
  void ChangeUsers() {
    rules.Apply({auth::AddUser("bob")});
    replica.rules = rules.now;
  }

  Time now;
  auth::TestRules rules;
  Replica replica;
  CutoverMachine machine;
  CutoverMachine::Work work;
  std::optional<mvcc::Command> proposal;
  bool usable = true;
  bool lifted = false;
  int raised = 0;
};

constexpr CutoverMachine::Phase kAbortable[] = {kChecking, kComparing, kImporting,
                                                kEntering, kRaising,   kCollecting};

TEST(CutoverMachine, EachPhaseWaitsForItsWorkOrEntry) {
  CutoverRig rig(kChecking);
  for (const auto phase : kAbortable) {
    EXPECT_EQ(rig.Step(kSecond), phase);
    EXPECT_EQ(rig.machine.holds_writes(), phase >= kEntering);
    EXPECT_EQ(rig.raised, phase >= kRaising ? 1 : 0);
    rig.Succeed(0);
  }
  EXPECT_EQ(rig.Step(), kCommitting);
  EXPECT_EQ(rig.machine.final_revision(), 0);
  EXPECT_EQ(rig.Succeed(0), kIdle);
  EXPECT_EQ(rig.replica.mode(), AttachMode::kOwn);
  EXPECT_EQ(rig.machine.pause(), 3 * kSecond);
}

TEST(CutoverMachine, StartNeedsEtcdThreeVotersAndNoAlarm) {
  CutoverRig rig(kIdle);
  EXPECT_FALSE(rig.machine.Abort(rig.replica).ok());
  EXPECT_FALSE(rig.machine.Start(rig.replica, false, true).ok());
  rig.replica.has_alarm = true;
  EXPECT_FALSE(rig.machine.Start(rig.replica, true, true).ok());
  rig.replica.etcd_alarms = 1;
  const std::string refusal = rig.machine.Start(rig.replica, true, true).ToString();
  EXPECT_NE(refusal.find("another cluster's fence"), std::string::npos) << refusal;
  rig.replica.etcd_alarms = 0;
  rig.replica.has_alarm = false;
  rig.replica.voters = 2;
  EXPECT_FALSE(rig.machine.Start(rig.replica, true, false).ok());
  EXPECT_TRUE(rig.machine.Start(rig.replica, true, true).ok());
  EXPECT_LE(rig.machine.NextDeadline(), rig.now);
}

TEST(CutoverMachine, OtherClustersGetNoticeFromTheAlarmsAcknowledgement) {
  CutoverRig rig(kCollecting);
  EXPECT_EQ(rig.Succeed(Fence::kNotice - 1), kCollecting);
  EXPECT_EQ(rig.machine.NextDeadline(), rig.now + 1);
  EXPECT_EQ(rig.Step(1), kCommitting);
}

TEST(CutoverMachine, OwnWaitsForTheCopyAndCarriesTheLeases) {
  CutoverRig rig(kCollecting);
  rig.work.mark = {.revision = 9, .compaction = 5};
  rig.work.leases.resize(2);
  EXPECT_EQ(rig.Succeed(), kCollecting);
  rig.replica.revision = 9;
  EXPECT_EQ(rig.Step(), kCollecting);
  rig.replica.compaction = 5;
  rig.replica.etcd_alarms = 1;
  EXPECT_EQ(rig.Step(), kCollecting);
  rig.replica.etcd_alarms = 0;
  ASSERT_EQ(rig.Step(), kCommitting);
  EXPECT_EQ(std::get<mvcc::AttachOp>(*rig.proposal).leases.size(), 2U);
}

TEST(CutoverMachine, AnAbortInAnyPhaseEndsInFollowingAndAllowsAnotherAttempt) {
  for (const auto phase : kAbortable) {
    CutoverRig rig(phase);
    EXPECT_TRUE(rig.machine.Abort(rig.replica).ok());
    EXPECT_EQ(rig.Step(), phase < kEntering ? kIdle : kAborting);
    EXPECT_EQ(rig.RunTo(kIdle), AttachMode::kFollowing);
    EXPECT_EQ(rig.raised, phase >= kRaising ? 1 : 0);
    const std::uint64_t attempts = rig.replica.state.attempts;
    rig.work.error = "a late reply";
    EXPECT_TRUE(rig.machine.Start(rig.replica, true, false).ok());
    EXPECT_EQ(rig.RunTo(kIdle), AttachMode::kOwn);
    EXPECT_GT(rig.replica.state.attempts, attempts);
  }
}

TEST(CutoverMachine, NothingStopsAProposedOwn) {
  CutoverRig rig(kCommitting);
  EXPECT_FALSE(rig.machine.Abort(rig.replica).ok());
  rig.machine.ConnectionEnded("reset");
  EXPECT_EQ(rig.Step(60 * kSecond), kCommitting);
  EXPECT_EQ(rig.RunTo(kIdle), AttachMode::kOwn);
}

TEST(CutoverMachine, ANewConnectionOrLeaderRaisesTheSameFenceAgain) {
  for (const auto phase : kAbortable) {
    for (const bool new_leader : {false, true}) {
      CutoverRig rig(phase);
      rig.machine.ConnectionEnded("reset");
      if (new_leader) rig.machine = {};
      EXPECT_EQ(rig.Succeed(), phase < kEntering ? kIdle : kRaising);
      const std::uint64_t attempts = rig.replica.state.attempts;
      EXPECT_EQ(rig.RunTo(kIdle), phase < kEntering ? AttachMode::kFollowing : AttachMode::kOwn);
      EXPECT_EQ(rig.raised == 2, phase >= kRaising);
      EXPECT_EQ(rig.replica.state.attempts, attempts);
    }
  }
}

TEST(CutoverMachine, WithoutEtcdItAbortsAndThenWaitsALimitedTimeForTheLifting) {
  for (const bool lifted : {false, true}) {
    CutoverRig rig(kCollecting);
    rig.usable = false;
    rig.machine.ConnectionEnded("reset");
    EXPECT_EQ(rig.Step(), kRaising);
    EXPECT_EQ(rig.Step(rig.machine.NextDeadline() - rig.now), kAborting);
    EXPECT_EQ(rig.Succeed(), kLifting);
    EXPECT_FALSE(rig.machine.holds_writes());
    EXPECT_EQ(rig.replica.state.reason, rig.machine.error());
    rig.lifted = lifted;
    EXPECT_EQ(rig.Step(CutoverMachine::kLiftingMax - 1), lifted ? kIdle : kLifting);
    EXPECT_EQ(rig.Step(1), kIdle);
  }
}

TEST(CutoverMachine, FailedWorkAborts) {
  for (const auto phase : {kChecking, kComparing, kCollecting}) {
    CutoverRig rig(phase);
    rig.work.error = "no";
    EXPECT_EQ(rig.RunTo(kIdle), AttachMode::kFollowing);
    EXPECT_EQ(rig.machine.error(), "no");
  }
}

TEST(CutoverMachine, UsersThatChangeAfterTheSnapshotAbort) {
  for (const auto phase : {kComparing, kImporting, kEntering, kRaising, kCollecting}) {
    CutoverRig rig(phase);
    rig.ChangeUsers();
    EXPECT_EQ(rig.RunTo(kIdle), AttachMode::kFollowing);
  }
}

TEST(CutoverMachine, AWritePastTheFenceAborts) {
  CutoverRig rig(kCollecting);
  ++rig.replica.revision;
  EXPECT_EQ(rig.RunTo(kIdle), AttachMode::kFollowing);
}

TEST(CutoverMachine, ALoadOrDivergenceEndsItAndKeepsItsMode) {
  for (const auto phase : {kComparing, kRaising, kCollecting}) {
    for (const AttachMode mode : {AttachMode::kLoading, AttachMode::kDiverged}) {
      CutoverRig rig(phase);
      rig.replica.state.mode = mode;
      EXPECT_EQ(rig.RunTo(kIdle), mode);
    }
  }
}

TEST(CutoverMachine, LikeClustersNumberTheirAttemptsFarApart) {
  EXPECT_NE(CutoverRig(kRaising, 0).replica.state.attempts >> 20,
            CutoverRig(kRaising, 1).replica.state.attempts >> 20);
}

}  // namespace
}  // namespace coppice::attach
