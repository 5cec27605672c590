// Voters that apply slowly: who succeeds the leader, and what they are sent.

#include "common/raft/testing/core_fixture.h"

namespace coppice::raft {
namespace {

constexpr std::size_t kSlowMiB = 1U << 20;

class SlowApplyTest : public CoreTest {
 protected:
  // The peer's report, and its acknowledgement of all that it was sent.
  void Answer(std::uint64_t peer, Health health = {}) {
    From(peer, HealthReport{Term(1), health});
    Accept(peer, SentTo(peer));
  }
  std::uint64_t SentTo(std::uint64_t peer) const {
    std::uint64_t last = 1;
    for (const Append& append : Appends(out_, peer)) {
      if (!append.entries.empty()) last = std::max(last, append.entries.back()->index().value());
    }
    return last;
  }
  void Write(std::size_t size) {
    Propose(1, size);
    Step(Appended{Term(1), core_->status().last_index});
  }
  void Heartbeat() {
    now_ += 100 * kMillisecond;
    Step(Timer{});
  }
  void ApplySlowly(Micros wait) {
    Step(OwnHealth{.health = {.apply_max = wait}, .apply_wait = wait});
  }
  std::vector<std::uint64_t> Successors() const {
    std::vector<std::uint64_t> ids;
    for (const Outbound& sent : out_.send_now) {
      if (std::holds_alternative<TimeoutNow>(sent.message)) ids.push_back(sent.to.value());
    }
    return ids;
  }
  static Health Full(std::uint64_t applied_bytes = 0) {
    return {.apply_max = kSecond, .backlog_full = true, .applied_bytes = applied_bytes};
  }
  std::uint64_t commit() const { return core_->status().commit.value(); }

  // Voter 2 has a full backlog, and voter 3 commits `count` entries of 1 MiB.
  void WritePastVoter2(int count) {
    for (int i = 0; i < count; ++i) {
      Answer(2, Full());
      Write(kSlowMiB);
      Answer(3);
    }
  }
};

TEST_F(SlowApplyTest, ALeaderThatLeavesChoosesAVoterThatKeepsUp) {
  for (const std::uint64_t slow : {2U, 3U}) {
    Lead(3);
    Answer(slow, {.apply_max = 5 * kSecond});
    Answer(5 - slow, {Condition::kLowOnDisk});
    Step(ResignLeadership{});
    EXPECT_EQ(Successors(), std::vector<std::uint64_t>{5 - slow});
  }
}

TEST_F(SlowApplyTest, ALeaderThatLeavesChoosesTheLeastSlowVoter) {
  Lead(3);
  Answer(2, {.apply_max = 9 * kSecond});
  Answer(3, {.apply_max = 2 * kSecond});
  Step(ResignLeadership{});
  EXPECT_EQ(Successors(), std::vector<std::uint64_t>{3});
}

TEST_F(SlowApplyTest, ALeaderThatIsLowOnDiskKeepsLeadingSlowVoters) {
  Lead(3);
  Answer(2, {.apply_max = kSecond});
  Answer(3, {.apply_max = kSecond});
  Step(OwnHealth{{Condition::kLowOnDisk}});
  EXPECT_TRUE(Successors().empty());
}

TEST_F(SlowApplyTest, ASlowLeaderHandsOverOnlyToAMuchFasterVoter) {
  Lead(3);
  Answer(2, {.apply_max = kSecond});
  Answer(3, {.sync_max = kSecond});
  ApplySlowly(4 * kSecond);
  EXPECT_TRUE(Successors().empty());
  Answer(2, {.apply_max = 900 * kMillisecond});
  Heartbeat();
  EXPECT_EQ(Successors(), std::vector<std::uint64_t>{2});
}

TEST_F(SlowApplyTest, AVoterWithoutTheSlowEntriesIsNotKnownToBeFaster) {
  Lead(3);
  Write(10);
  Answer(2, {.apply_max = 4 * kSecond});
  ApplySlowly(4 * kSecond);
  Accept(3, 2);
  EXPECT_TRUE(Successors().empty()) << "a transfer to voter 3 had begun";
}

TEST_F(SlowApplyTest, ASlowLeaderWaitsLongerAfterEachAttempt) {
  Lead(3);
  std::vector<Micros> attempts;
  for (const Time start = now_; now_ < start + 80 * kSecond; Heartbeat()) {
    Answer(2);
    ApplySlowly(kSecond);
    if (Successors().size() > attempts.size()) attempts.push_back((now_ - start) / kSecond);
  }
  EXPECT_EQ(attempts, (std::vector<Micros>{0, 10, 30, 70}));
}

TEST_F(SlowApplyTest, AVoterThatIsElectedWhileSlowHandsOverWithoutAPause) {
  Lead(3);
  ApplySlowly(kSecond);
  ASSERT_EQ(Successors().size(), 1U);
  From(2, FromLeader(1, 1, 2, {}));
  From(2, TimeoutNow{Term(2)});
  From(2, VoteReply{Term(3), true});
  Step(Appended{Term(3), Index(2)});
  Accept(2, 2);
  Heartbeat();
  EXPECT_EQ(Successors().size(), 2U);
}

TEST_F(SlowApplyTest, AppendsPauseWhileTheBacklogIsFullAndOthersCommit) {
  Lead(3);
  WritePastVoter2(20);
  EXPECT_EQ(commit(), 21U);
  EXPECT_EQ(SentTo(2), 1U);
  Answer(2);
  EXPECT_GT(SentTo(2), 1U);
}

TEST_F(SlowApplyTest, AppendsResumeIfTheReportsStop) {
  Lead(3);
  WritePastVoter2(1);
  for (int i = 0; i < 12; ++i) {
    Heartbeat();
    Accept(2, 1);
    Answer(3);
  }
  EXPECT_EQ(SentTo(2), 2U);
}

TEST_F(SlowApplyTest, APausedVoterCatchesUpAtOnceWhenCommitsNeedIt) {
  Lead(3);
  WritePastVoter2(20);
  Step(PeerGone{NodeId(3)});
  Write(10);
  for (int i = 0; i < 20; ++i) Answer(2, Full());
  EXPECT_EQ(commit(), 22U);
}

TEST_F(SlowApplyTest, SlowVotersGetHalfOfWhatTheyApply) {
  Lead(3);
  const auto commit_after = [this](std::uint64_t applied_mib) {
    for (int i = 0; i < 20; ++i) {
      Answer(2, Full());
      Answer(3, Full(applied_mib * kSlowMiB));
    }
    return commit();
  };
  commit_after(0);
  for (int i = 0; i < 30; ++i) Write(kSlowMiB);
  EXPECT_EQ(commit_after(0), 9U) << "the initial credit";
  EXPECT_EQ(commit_after(6), 12U);
  EXPECT_EQ(SentTo(2), 1U) << "one of them makes a quorum";
}

TEST_F(SlowApplyTest, ASlowVoterReplacesOneThatIsStuck) {
  Lead(3);
  Health stuck = Full();
  stuck.condition = Condition::kStuck;
  Answer(2, Full());
  Answer(3, stuck);
  for (int i = 0; i < 12; ++i) Write(kSlowMiB);
  for (std::uint64_t i = 0; i < 20; ++i) {
    Answer(3, stuck);
    Answer(2, Full(i * kSlowMiB));
  }
  EXPECT_EQ(commit(), 13U);
}

TEST_F(SlowApplyTest, APausedVoterCanStillBeMadeLeader) {
  Lead(3);
  WritePastVoter2(3);
  Step(TransferLeadership{NodeId(2)});
  for (int i = 0; i < 3; ++i) Answer(2, Full());
  EXPECT_EQ(Successors(), std::vector<std::uint64_t>{2});
}

}  // namespace
}  // namespace coppice::raft
