// Voters that apply slowly: who succeeds the leader, and that they count for commits.

#include "voter/raft/testing/core_fixture.h"

namespace coppice::raft {
namespace {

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
  std::vector<std::uint64_t> Successors() const {
    std::vector<std::uint64_t> ids;
    for (const Outbound& sent : out_.send_now) {
      if (std::holds_alternative<TimeoutNow>(sent.message)) ids.push_back(sent.to.value());
    }
    return ids;
  }
  NodeId Faster(Micros wait) const { return core_->FasterVoter(wait, now_); }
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

TEST_F(SlowApplyTest, OnlyAMuchFasterVoterIsWorthAHandOver) {
  Lead(3);
  Answer(2, {.apply_max = kSecond});
  Answer(3, {.sync_max = kSecond});
  EXPECT_EQ(Faster(4 * kSecond), NodeId());
  Answer(2, {.apply_max = 900 * kMillisecond});
  EXPECT_EQ(Faster(4 * kSecond), NodeId(2));
  Step(TransferLeadership{NodeId(3)});
  EXPECT_EQ(Faster(4 * kSecond), NodeId()) << "a hand-over is under way";
}

TEST_F(SlowApplyTest, AVoterWithoutTheSlowEntriesIsNotKnownToBeFaster) {
  Lead(3);
  Write(10);
  Answer(2, {.apply_max = 4 * kSecond});
  Accept(3, 1);
  EXPECT_EQ(Faster(4 * kSecond), NodeId());
}

TEST_F(SlowApplyTest, AVoterThatAppliesNothingStillMakesAQuorum) {
  Lead(3);
  for (int i = 0; i < 20; ++i) {
    Write(1U << 20);
    Answer(2, {.condition = Condition::kStuck, .apply_max = 60 * kSecond});
  }
  EXPECT_EQ(core_->status().commit, Index(21));
}

// A follower of node 2, with three entries of which the first is committed, and no more disk space.
class FullFollowerTest : public CoreTest {
 protected:
  FullFollowerTest() {
    Start(3);
    Send(2, FromLeader(0, 0, 1, {1, 1, 1}), 1);
    Step(Appended{Term(1), Index(3)});
    Step(OwnHealth{.health = {}, .takes_entries = false});
  }
  AppendReply Send(std::uint64_t leader, Append append, std::uint64_t commit) {
    Take();
    append.commit = Index(commit);
    append.round = ++round_;
    From(leader, std::move(append));
    const auto& sent = out_.send_now.empty() ? out_.send_after_durable : out_.send_now;
    return sent.empty() ? AppendReply() : std::get<AppendReply>(sent[0].message);
  }
  std::uint64_t round_ = 0;
};

TEST_F(FullFollowerTest, AnswersEveryAppendAndKeepsItsLeader) {
  for (std::uint64_t prev = 2; prev < 50; ++prev) {
    now_ += 100 * kMillisecond;
    const AppendReply reply = Send(2, FromLeader(prev, 1, 1, {1, 1}), 3);
    EXPECT_TRUE(reply.ok) << "a rejection would bring the entries again";
    EXPECT_EQ(reply.match, Index(3));
    EXPECT_EQ(reply.round, round_);
    Step(Timer{});
  }
  EXPECT_EQ(core_->status().leader, NodeId(2));
  EXPECT_EQ(core_->status().last_index, Index(3));
  EXPECT_EQ(core_->status().commit, Index(3));
}

TEST_F(FullFollowerTest, AsksForWhatItDeclinedOnceItHasSpace) {
  Send(2, FromLeader(3, 1, 1, {1, 1}), 3);
  Step(OwnHealth{});
  const AppendReply reply = Send(2, FromLeader(5, 1, 1, {}), 3);
  EXPECT_FALSE(reply.ok);
  EXPECT_EQ(reply.hint_index, Index(3));
}

TEST_F(FullFollowerTest, AcknowledgesNothingThatDiffersFromTheLeaders) {
  EXPECT_EQ(Send(3, FromLeader(3, 2, 2, {2}), 4).match, Index(1));
  EXPECT_EQ(Send(3, FromLeader(1, 1, 2, {1, 2, 2}), 4).match, Index(2));
  EXPECT_EQ(core_->status().commit, Index(2));
}

TEST_F(FullFollowerTest, TakesEntriesUntilANewLeaderHasCommittedOne) {
  Send(3, FromLeader(3, 1, 2, {1, 2}), 1);
  EXPECT_EQ(core_->status().last_index, Index(5));
  Send(3, FromLeader(5, 2, 2, {2}), 5);
  EXPECT_EQ(core_->status().last_index, Index(5));
}

}  // namespace
}  // namespace coppice::raft
