// Slow disks, narrow links and pauses.

#include "voter/raft/testing/core_fixture.h"

namespace coppice::raft {
namespace {

constexpr Micros kBeat = 100 * kMillisecond;

class HealthTest : public CoreTest {
 protected:
  // Calls `each` once per heartbeat interval, and fires the timers that are due.
  template <typename F>
  void For(Micros time, F each) {
    for (const Time end = now_ + time; now_ < end;) {
      now_ += kBeat;
      each();
      if (now_ >= core_->NextDeadline()) Step(Timer{});
    }
  }
  template <typename M>
  std::vector<std::uint64_t> Receivers() const {
    std::vector<std::uint64_t> ids;
    for (const Outbound& sent : out_.send_now) {
      if (std::holds_alternative<M>(sent.message)) ids.push_back(sent.to.value());
    }
    return ids;
  }
  void Report(std::uint64_t peer, Health health) { From(peer, HealthReport{Term(1), health}); }
  void SyncFor(Micros age, bool vote = false) { Step(OwnHealth{{.sync_max = age}, age, vote}); }
  Role role() const { return core_->status().role; }
};

TEST_F(HealthTest, ALeaderWithASlowDiskHandsOverOnlyToAFasterQuorum) {
  Lead(3);
  Propose(1);
  Accept(2, 2);
  SyncFor(2 * kSecond);
  Report(3, {.sync_max = kSecond});
  Accept(3, 2);
  For(kBeat, [] {});
  EXPECT_TRUE(Receivers<TimeoutNow>().empty());
  SyncFor(4 * kSecond);
  EXPECT_EQ(Receivers<TimeoutNow>().size(), 1U);
}

TEST_F(HealthTest, ALeaderThatIsShortOfSpaceWaitsForAVoterThatIsNot) {
  const Health tight{Condition::kShortOfSpace};
  Lead(3);
  Report(2, tight);
  Report(3, {Condition::kStuck});
  Step(OwnHealth{tight});
  For(2 * kSecond, [&] { Report(2, tight); });
  EXPECT_TRUE(Receivers<TimeoutNow>().empty());
  EXPECT_EQ(core_->ConditionOf(NodeId(2), now_), Condition::kShortOfSpace);
  EXPECT_EQ(core_->ConditionOf(NodeId(3), now_), std::nullopt);
  For(kBeat, [&] { Accept(3, 1); });  // its report has lapsed
  EXPECT_EQ(Receivers<TimeoutNow>(), std::vector<std::uint64_t>{3});
}

TEST_F(HealthTest, ALeadersReadsDoNotWaitForEntriesThatOnlyOthersHaveSynced) {
  Lead(3);
  Propose(1);
  Accept(2, 2);
  Accept(3, 2);
  Step(ReadRoundRequest{7});
  Accept(2, 2, 1);
  ASSERT_EQ(out_.reads.size(), 1U);
  EXPECT_EQ(out_.reads[0].index, Index(1));
  EXPECT_EQ(core_->status().commit, Index(1));
}

TEST_F(HealthTest, AVoteFromASlowDiskCountsAfterTheElectionTimeout) {
  Start(3);
  For(2 * kSecond, [] {});
  From(2, PreVoteReply{Term(1), true});
  For(3 * kSecond, [] {});
  ASSERT_EQ(role(), Role::kPreCandidate);
  From(2, VoteReply{Term(1), true});
  EXPECT_EQ(role(), Role::kLeader);
  EXPECT_EQ(core_->status().term, Term(1));
}

TEST_F(HealthTest, AVoterThatIsSavingItsVoteStartsNoOtherElection) {
  Start(3);
  From(2, VoteRequest{Term(1), Index(0), Term(0)});
  SyncFor(kBeat, /*vote=*/true);
  For(5 * kSecond, [&] { From(3, PreVoteRequest{Term(2), Index(0), Term(0)}); });
  EXPECT_TRUE(out_.send_now.empty());
  SyncFor(0);
  For(2 * kSecond, [] {});
  EXPECT_EQ(role(), Role::kPreCandidate);
}

TEST_F(HealthTest, OnlyTheLeadersBytesStandInForHeartbeats) {
  Start(3);
  From(2, FromLeader(0, 0, 1, {}));
  For(5 * kSecond, [&] { Step(Receiving{NodeId(2)}); });
  EXPECT_EQ(core_->status().leader, NodeId(2));
  EXPECT_GT(Receivers<HealthReport>().size(), 40U);
  For(2 * kSecond, [&] { Step(Receiving{NodeId(3)}); });
  EXPECT_EQ(role(), Role::kPreCandidate);
}

TEST_F(HealthTest, APausedLeaderGetsOneMoreTimeoutToHearItsQuorum) {
  Lead(3);
  for (const Role expected : {Role::kLeader, Role::kFollower}) {
    now_ += 3 * kSecond;
    Step(Resumed{});
    Step(Timer{});
    EXPECT_EQ(role(), expected);
  }
}

}  // namespace
}  // namespace coppice::raft
