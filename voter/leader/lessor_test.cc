#include "voter/leader/lessor.h"

#include <gtest/gtest.h>

#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "common/mvcc/leases.h"
#include "common/mvcc/testing/harness.h"
#include "voter/leader/testing/lease_voter.h"

namespace coppice::voter {
namespace {

using mvcc::testing::Harness;
using Kind = Lessor::Answer::Kind;

constexpr Micros kElection = 1 * kSecond;
constexpr std::uint64_t kToken = 7;

// A node that leads or not, whose log takes at once what its lessor proposes.
class LessorTest : public ::testing::Test {
 protected:
  void Grant(std::int64_t id, std::int64_t ttl) { Apply(mvcc::LeaseGrantOp{id, ttl}); }

  void Apply(mvcc::Command command) {
    std::vector<mvcc::Command> commands;
    commands.push_back(std::move(command));
    const mvcc::ApplyOutput applied = store_.Apply(std::move(commands));
    lessor_.Applied(now_, applied.leases, out_);
  }

  // Time passes, in steps; `confirmed` rounds begin all the time.
  void Pass(Micros duration) {
    for (const Time end = now_ + duration; now_ < end;) {
      now_ = std::min(end, now_ + 50 * kMillisecond);
      Step();
    }
  }

  void Step() {
    if (confirmed_) confirmed_at_ = now_;
    lessor_.Step(now_, leads_, confirmed_at_, out_);
    for (const std::string& bytes : std::exchange(out_.commands, {})) {
      if (loses_) continue;
      mvcc::Command command;
      ASSERT_TRUE(mvcc::DecodeCommand(bytes, command));
      ++proposed_;
      Apply(std::move(command));
    }
  }

  void Ask(std::int64_t id, bool renew) {
    const Lessor::Question question{.call = {0, kToken},
                                    .id = id,
                                    .renew = renew,
                                    .confirmed_at = confirmed_at_,
                                    .deadline = now_ + 7 * kSecond};
    lessor_.Ask({&question, 1});
    Step();
  }
  // The answer to the one question that is out.
  Lessor::Answer Answer() {
    if (out_.answers.size() != 1) return {.call = {0, out_.answers.size()}};
    return std::exchange(out_.answers, {}).front();
  }
  Kind Renew(std::int64_t id) {
    Ask(id, true);
    return Answer().kind;
  }
  bool Lives(std::int64_t id) {
    mvcc::Lease lease;
    const bool found = mvcc::FindLease(store_.View(), id, lease);
    store_.store().Quiesce(0, true);
    return found;
  }

  Harness store_{std::make_unique<mvcc::testing::MemoryPlace>()};
  LeaseVoter lessor_{store_.store(), kElection, kSecond};
  Lessor::Output out_;
  Time now_ = 100 * kSecond;
  bool leads_ = true;
  bool confirmed_ = true;
  Time confirmed_at_ = 0;
  bool loses_ = false;  // what is proposed
  int proposed_ = 0;
};

TEST_F(LessorTest, ALeaseEndsAfterItsTtlAndNotBefore) {
  Step();
  Pass(2 * kSecond);  // of what an earlier leader may have answered
  Grant(1, 10);
  Pass(10 * kSecond - 1);
  EXPECT_TRUE(Lives(1));
  Pass(100 * kMillisecond);
  EXPECT_FALSE(Lives(1));
}

TEST_F(LessorTest, ARenewalGivesTheWholeTtl) {
  Grant(1, 10);
  for (int i = 0; i < 20; ++i) {
    Pass(4 * kSecond);
    ASSERT_EQ(Renew(1), Kind::kLives);
  }
  EXPECT_EQ(proposed_, 0);
  Pass(4 * kSecond);
  Ask(1, false);
  const Lessor::Answer answer = Answer();
  EXPECT_EQ(answer.ttl, 10);
  EXPECT_EQ(answer.remaining, 6);
}

TEST_F(LessorTest, ANewLeaderGivesWhatTheLogSaysAndAnElectionTimeout) {
  leads_ = false;
  Step();
  Grant(1, 10);
  Pass(100 * kSecond);
  leads_ = true;
  Pass(10 * kSecond + kElection - 1);
  EXPECT_TRUE(Lives(1));
  Pass(200 * kMillisecond);
  EXPECT_FALSE(Lives(1));
}

TEST_F(LessorTest, AnUnrenewedLeaseEndsThoughLeadersChange) {
  Grant(1, 100);
  int elections = 0;
  for (; Lives(1) && elections < 20; ++elections) {
    Pass(60 * kSecond);
    leads_ = false;
    Step();
    leads_ = true;
  }
  EXPECT_LT(elections, 5);
}

TEST_F(LessorTest, ARenewalTakesACheckpointBackBeforeItIsAnswered) {
  Grant(1, 10);
  Pass(8 * kSecond);
  const int before = proposed_;
  EXPECT_GT(before, 0);
  loses_ = true;
  Ask(1, true);
  EXPECT_TRUE(out_.answers.empty());
  loses_ = false;
  Pass(2 * kSecond);  // what was lost is proposed again
  EXPECT_EQ(Answer().kind, Kind::kLives);
  mvcc::Lease lease;
  ASSERT_TRUE(mvcc::FindLease(store_.View(), 1, lease));
  EXPECT_EQ(lease.remaining, 0);
}

// A renewal's checkpoint is proposed again every second, so a duplicate can be applied much later.
TEST_F(LessorTest, ALateCheckpointDoesNotRenewALeaseThatIsBeingRevoked) {
  Grant(1, 10);
  mvcc::Lease lease;
  ASSERT_TRUE(mvcc::FindLease(store_.View(), 1, lease));
  store_.store().Quiesce(0, true);
  loses_ = true;
  Pass(15 * kSecond);
  Ask(1, true);
  Apply(mvcc::LeaseCheckpointOp{{{1, lease.granted, 5}}});
  Apply(mvcc::LeaseCheckpointOp{{{1, lease.granted, 0}}});
  EXPECT_TRUE(out_.answers.empty());
  loses_ = false;
  Pass(2 * kSecond);
  EXPECT_EQ(Answer().kind, Kind::kGone);
}

TEST_F(LessorTest, ManyCheckpointsAtOnceAreSpread) {
  constexpr int kLeases = 10'000;
  for (int id = 1; id <= kLeases; ++id) Grant(id, 60);
  std::size_t all = 0;
  for (const Time end = now_ + 33 * kSecond; now_ < end; now_ += 50 * kMillisecond) {
    lessor_.Step(now_, true, now_, out_);
    std::size_t together = 0;
    for (const std::string& bytes : std::exchange(out_.commands, {})) {
      mvcc::Command command;
      ASSERT_TRUE(mvcc::DecodeCommand(bytes, command));
      const std::size_t items = std::get<mvcc::LeaseCheckpointOp>(command).items.size();
      EXPECT_LE(items, 500U);
      together += items;
    }
    EXPECT_LE(together, 1000U);
    all += together;
  }
  EXPECT_EQ(all, 10'000U);
}

TEST_F(LessorTest, OnlyAConfirmedLeaderRenewsAndRevokes) {
  Step();
  Grant(1, 10);
  confirmed_ = false;
  Pass(11 * kSecond);
  EXPECT_EQ(Renew(1), Kind::kAskAgain);
  Pass(60 * kSecond);
  EXPECT_TRUE(Lives(1));
  EXPECT_TRUE(lessor_.WaitsForRound());
  confirmed_ = true;
  Pass(kElection + 100 * kMillisecond);
  EXPECT_FALSE(Lives(1));
}

TEST_F(LessorTest, ARenewalAfterALateRoundPromisesLess) {
  Step();
  Grant(1, 10);
  confirmed_ = false;
  Pass(kElection + 1500 * kMillisecond);
  Ask(1, true);
  const Lessor::Answer answer = Answer();
  EXPECT_EQ(answer.kind, Kind::kLives);
  EXPECT_EQ(answer.ttl, 8);
}

TEST_F(LessorTest, ARenewalThatWasQueuedDuringAStallKeepsItsLease) {
  Step();
  Grant(1, 5);
  Grant(2, 5);
  now_ += 20 * kSecond;
  Pass(kElection / 2);
  EXPECT_EQ(Renew(1), Kind::kLives);
  Pass(kElection);
  EXPECT_TRUE(Lives(1));
  EXPECT_FALSE(Lives(2));
}

TEST_F(LessorTest, RepeatedStallsDoNotKeepALeaseAlive) {
  Step();
  Grant(1, 5);
  for (int stall = 0; stall < 3; ++stall) {
    now_ += 4 * kSecond;
    Step();
  }
  EXPECT_FALSE(Lives(1));
}

TEST_F(LessorTest, AConfirmationOfAnEarlierLeaderIsNone) {
  Grant(1, 10);
  leads_ = false;
  Step();
  confirmed_ = false;
  now_ += kMillisecond;
  leads_ = true;
  Step();
  EXPECT_EQ(Renew(1), Kind::kAskAgain);
}

TEST_F(LessorTest, NobodyHearsThatALeaseIsGoneBeforeItIs) {
  Step();
  Grant(1, 10);
  loses_ = true;
  Pass(20 * kSecond);
  Ask(1, true);
  Ask(1, false);
  EXPECT_TRUE(out_.answers.empty());
  loses_ = false;
  Pass(2 * kSecond);
  ASSERT_EQ(out_.answers.size(), 2U);
  EXPECT_EQ(out_.answers[0].kind, Kind::kGone);
  EXPECT_EQ(out_.answers[1].kind, Kind::kGone);
  out_.answers.clear();
  EXPECT_EQ(Renew(1), Kind::kGone);
}

TEST_F(LessorTest, WhoWaitsAtALeaderThatStepsDownIsToAskAgain) {
  Step();
  Grant(1, 10);
  loses_ = true;
  Pass(20 * kSecond);
  Ask(1, true);
  leads_ = false;
  Step();
  EXPECT_EQ(Answer().kind, Kind::kAskAgain);
}

// Found by the simulator (seed 1847): no lease ended after that.
TEST_F(LessorTest, ARevocationThatOutlivesItsLeadershipHoldsUpNoOther) {
  Grant(1, 10);
  loses_ = true;
  Pass(12 * kSecond);  // revoked, but the log takes it later
  leads_ = false;
  Step();
  Apply(mvcc::LeaseRevokeOp{1});
  loses_ = false;
  leads_ = true;
  Grant(2, 10);
  Pass(12 * kSecond);
  EXPECT_FALSE(Lives(2));
}

TEST_F(LessorTest, ALeaseThatIsGrantedAnewLivesItsOwnTime) {
  Step();
  Grant(1, 10);
  Pass(9 * kSecond);
  Apply(mvcc::LeaseRevokeOp{.id = 1});
  Grant(1, 10);
  Pass(9 * kSecond);
  EXPECT_TRUE(Lives(1));
}

TEST_F(LessorTest, ManyThatEndAtOnceAreRevokedAFewAtATime) {
  Step();
  for (int id = 1; id <= 1000; ++id) Grant(id, 10);
  Pass(9 * kSecond);
  loses_ = true;
  Pass(3 * kSecond);
  std::size_t most = 0;
  loses_ = false;
  for (int steps = 0; steps < 100; ++steps) {
    now_ += 50 * kMillisecond;
    lessor_.Step(now_, true, now_, out_);
    most = std::max(most, out_.commands.size());
    for (const std::string& bytes : std::exchange(out_.commands, {})) {
      mvcc::Command command;
      ASSERT_TRUE(mvcc::DecodeCommand(bytes, command));
      Apply(std::move(command));
    }
  }
  EXPECT_LE(most, 101U);
  EXPECT_FALSE(Lives(1000));
}

TEST_F(LessorTest, TheRevocationsInFlightGrowWithTheRoundTripUpToALimit) {
  Step();
  for (int id = 1; id <= 1500; ++id) Grant(id, 10);
  Pass(10 * kSecond);
  now_ += kElection;
  const auto in_flight_at = [this](Micros round_trip) {
    lessor_.SetRoundTrip(round_trip);
    lessor_.Step(now_, true, now_, out_);
    return out_.commands.size();
  };
  EXPECT_EQ(in_flight_at(0), 20U);
  EXPECT_EQ(in_flight_at(2 * kMillisecond), 20U);
  EXPECT_EQ(in_flight_at(100 * kMillisecond), 400U);
  EXPECT_EQ(in_flight_at(900 * kMillisecond), 1000U);
}

}  // namespace
}  // namespace coppice::voter
