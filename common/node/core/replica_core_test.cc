#include "common/node/testing/replica_core_fixture.h"
#include "common/node/testing/test_ports.h"
#include "common/replica/replica_wire.h"

namespace coppice::node {
namespace {

using ::testing::ElementsAre;
using ::testing::IsEmpty;

TEST_F(ReplicaCoreTest, WhatIsCommittedIsAppliedInTheSameTurn) {
  Commit(2);
  EXPECT_THAT(log_.applied, ElementsAre(1, 2));
  EXPECT_EQ(ViewRevision(), 3);
}

TEST_F(ReplicaCoreTest, ThousandsOfPutsAreAppliedInSeveralTurns) {
  Commit(3000);
  EXPECT_LE(core_->applied(), Index(1024));
  Pass(10 * kMillisecond);
  EXPECT_EQ(core_->applied(), Index(3000));
  EXPECT_EQ(ViewRevision(), 3001);
}

TEST_F(ReplicaCoreTest, AStallHoldsUpNothingButWhatItStallsAndIsOverSoonAfterItEnds) {
  Commit(1);
  Fail(StatusCode::kUnavailable);
  Commit(2);
  Commit(1);
  EXPECT_THAT(log_.applied, ElementsAre(1));
  EXPECT_EQ(ViewRevision(), 2);  // reads go on
  EXPECT_FALSE(Stuck());
  Pass(300 * kMillisecond);
  EXPECT_THAT(log_.applied, ElementsAre(1));
  EXPECT_FALSE(Stuck());
  Mend();
  Pass(5 * kMillisecond);
  EXPECT_THAT(log_.applied, ElementsAre(1, 2, 3, 4));
  EXPECT_EQ(core_->applied(), Index(4));
  EXPECT_EQ(ViewRevision(), 5);
  Commit(1);
  EXPECT_THAT(log_.applied, ElementsAre(1, 2, 3, 4, 5));
}

TEST_F(ReplicaCoreTest, NothingIsExecutedInVainWhileTheStoreStalls) {
  Fail(StatusCode::kUnavailable);
  Commit(1);
  Pass(800 * kMillisecond);
  EXPECT_EQ(writes_, 1);
  Mend();
  Pass(5 * kMillisecond);
  EXPECT_EQ(writes_, 2);
}

TEST_F(ReplicaCoreTest, AStallThatDoesNotEndIsAStoreThatCannotBeWritten) {
  Fail(StatusCode::kUnavailable);
  Commit(1);
  Pass(990 * kMillisecond);
  EXPECT_FALSE(Stuck());
  Pass(20 * kMillisecond);
  EXPECT_TRUE(Stuck());
  EXPECT_EQ(host_.ended_with, 0);
  Mend();
  Pass(5 * kMillisecond);
  EXPECT_FALSE(Stuck());
  EXPECT_THAT(log_.applied, ElementsAre(1));
  // The next one has as much time again.
  Fail(StatusCode::kUnavailable);
  Commit(1);
  Pass(500 * kMillisecond);
  EXPECT_FALSE(Stuck());
}

TEST_F(ReplicaCoreTest, AFullDiskIsToldAtOnceAndTriedTwiceASecond) {
  Fail(StatusCode::kResourceExhausted);
  Commit(1);
  EXPECT_TRUE(Stuck());
  Pass(2 * kSecond);
  EXPECT_GE(writes_, 4);
  EXPECT_LE(writes_, 6);
  Mend();
  Pass(520 * kMillisecond);
  EXPECT_FALSE(Stuck());
  EXPECT_THAT(log_.applied, ElementsAre(1));
}

TEST_F(ReplicaCoreTest, ADiskInDoubtEndsTheProcess) {
  Fail(StatusCode::kInternal);
  Commit(1);
  EXPECT_EQ(host_.ended_with, 74);
  EXPECT_THAT(log_.applied, IsEmpty());
}

// A node that is idle otherwise: nothing else gives the loop its turns.
TEST_F(ReplicaCoreTest, RowsAreErasedAfterACompactionWithoutWaitingForOtherWork) {
  constexpr int kPuts = 5'000;
  for (int i = 0; i < kPuts; ++i) Commit(1);
  CommitCompaction(kPuts + 1);
  EXPECT_GT(Rows(), kPuts / 2);
  Pass(50 * kMillisecond);
  EXPECT_EQ(Rows(), 1);
  EXPECT_LE(largest_write_, 512U) << "slices, though all were versions of one key";
}

TEST_F(ReplicaCoreTest, WhoWaitsForACompactionsRowsHearsWhenTheyAreGone) {
  Turn([&] { core_->Submit(0, {AwaitErased{{0, NoIo::kErase}}}); });
  Pass(kSecond);
  EXPECT_EQ(io_.erased, 1) << "nothing is to be erased";
  for (int i = 0; i < 5'000; ++i) Commit(1);
  CommitCompaction(5'001);
  Turn([&] { core_->Submit(0, {AwaitErased{{0, NoIo::kErase}}}); });
  EXPECT_GT(Rows(), 1);
  EXPECT_EQ(io_.erased, 1);
  Pass(50 * kMillisecond);
  EXPECT_EQ(Rows(), 1);
  EXPECT_EQ(io_.erased, 2);
}

TEST_F(ReplicaCoreTest, ACompactionThatAClientWaitsForIsNotPaced) {
  for (int i = 0; i < 5'000; ++i) Commit(1);
  CommitCompaction(5'001);
  Turn([&] { core_->Submit(0, {AwaitErased{{0, NoIo::kErase}}}); });
  Pass(10 * kMillisecond);  // less than ErasePace's first pause
  EXPECT_EQ(io_.erased, 1);
}

TEST_F(ReplicaCoreTest, TheLoopDoesNotSpinWhileAWorkerHasTheStoreAndRowsAreToBeErased) {
  for (int i = 0; i < 5'000; ++i) Commit(1);
  log_.Commit(mvcc::CompactOp{5'001});
  CommitLarge();
  Pass(10 * kMillisecond);
  const int steps = log_.steps;
  Pass(100 * kMillisecond);
  EXPECT_LE(log_.steps - steps, 10);
  Work();
  Finish();
  Pass(50 * kMillisecond);
  EXPECT_EQ(Rows(), 201) << "100 puts and their deletes, and the newest version of one key";
}

TEST_F(ReplicaCoreTest, ALearnerThatIsFarBehindIsSentAMegabyteATurn) {
  for (int i = 0; i < 40; ++i) Commit(1, 300U << 10);
  NotingConnection learner;
  learner.hello.role = NodeRole::kLearner;
  replica::TailSubscribe request;
  request.node = NodeId(9);
  request.credit = 16U << 20;
  const std::string bytes = replica::EncodeTailSubscribe(request);
  io::Frame subscribe;
  subscribe.type = io::FrameType::kTailSubscribe;
  subscribe.payload = bytes;
  Turn([&] {
    core_->tail().OnOpen(learner);
    core_->tail().OnFrame(learner, subscribe);
  });
  EXPECT_LE(log_.reads, 2);
  EXPECT_GE(log_.reads, 1);
  Pass(kMillisecond);
  std::size_t sent = 0;
  for (const auto& [type, payload] : learner.frames) {
    if (type == io::FrameType::kTailEntries) sent += payload.size();
  }
  EXPECT_GE(sent, 40U * (300U << 10));
  core_->tail().OnClosed(learner, OkStatus());
}

TEST_F(ReplicaCoreTest, WhatHasWaitedIsAppliedInSlicesSoThatTheLoopTurnsInBetween) {
  Fail(StatusCode::kUnavailable);
  for (int i = 0; i < 4; ++i) Commit(1, 600U << 10);
  Mend();
  host_.time.now += 5 * kMillisecond;
  Turn();
  EXPECT_THAT(log_.applied, ElementsAre(1, 2));
  Commit(1);
  EXPECT_THAT(log_.applied, ElementsAre(1, 2, 3, 4, 5));
}

TEST_F(ReplicaCoreTest, ACommandThatTakesLongIsAppliedBesideTheLoopAndWhatFollowsWaits) {
  CommitLarge();
  Commit(2);
  EXPECT_EQ(core_->applied(), Index(100));
  EXPECT_EQ(ViewRevision(), 101) << "reads go on";
  EXPECT_FALSE(Stuck());
  EXPECT_FALSE(Behind()) << "nor is any write refused";
  Pass(3 * kSecond);
  EXPECT_FALSE(Stuck());
  Work();
  EXPECT_EQ(core_->applied(), Index(100)) << "until the loop has heard of it";
  Finish();
  EXPECT_EQ(core_->applied(), Index(101))
      << "the rest of this turn is for what else the store needs";
  Pass(1);
  EXPECT_EQ(core_->applied(), Index(103));
  EXPECT_EQ(ViewRevision(), 104);
  Commit(1);
  EXPECT_EQ(core_->applied(), Index(104));
}

TEST_F(ReplicaCoreTest, FreshnessDoesNotWaitForTheWorker) {
  CommitLarge();
  Answer(replica::ReadGate::UpstreamUp{});
  Turn([&] { core_->ReadsWait(0, 0, 0, 0); });
  ASSERT_FALSE(log_.rounds.empty());
  Answer(replica::ReadGate::UpstreamAnswer{log_.rounds.back(), Index(100)});
  EXPECT_EQ(FreshAsOf(), host_.time.now);
  Work();
  Finish();
  EXPECT_EQ(FreshAsOf(), host_.time.now);
}

TEST_F(ReplicaCoreTest, WhatTheWorkerCannotWriteIsTriedAgain) {
  CommitLarge();
  Fail(StatusCode::kResourceExhausted);
  Work();
  Finish();
  EXPECT_TRUE(Stuck());
  EXPECT_EQ(host_.work, nullptr);
  Mend();
  Pass(520 * kMillisecond);
  Work();
  Finish();
  EXPECT_FALSE(Stuck());
  EXPECT_EQ(core_->applied(), Index(101));
}

TEST_F(ReplicaCoreTest, AnEndInBetweenLeavesWhatIsAppliedAndNothingElse) {
  CommitLarge();
  EXPECT_TRUE(core_->Stop().ok());
  EXPECT_EQ(store_->upkeep().flushed(), Index(100));
}

TEST_F(ReplicaCoreTest, ALargeCommitIsAppliedInSlices) {
  Commit(10'000);
  EXPECT_LT(core_->applied(), Index(5000));
  Pass(kMillisecond);
  EXPECT_EQ(core_->applied(), Index(10'000));
}

struct BoundedReplicaCoreTest : ReplicaCoreTest {
  static constexpr std::size_t kBound = 10'000;
  BoundedReplicaCoreTest() : ReplicaCoreTest(kBound) {}
  std::vector<std::uint64_t> UpTo(std::uint64_t last) const {
    std::vector<std::uint64_t> indexes;
    for (std::uint64_t i = 1; i <= last; ++i) indexes.push_back(i);
    return indexes;
  }
};

TEST_F(BoundedReplicaCoreTest, BeyondABoundWhatTheStoreDoesNotTakeIsLeftInTheLog) {
  Fail(StatusCode::kResourceExhausted);
  for (int i = 0; i < 100; ++i) {
    Commit(3, 1000);
    ASSERT_LE(core_->applier().waiting_bytes(), kBound);
  }
  EXPECT_TRUE(Behind());
  Mend();
  Pass(520 * kMillisecond);
  EXPECT_EQ(log_.applied, UpTo(300));
  EXPECT_FALSE(Behind());
  EXPECT_EQ(core_->applier().waiting_bytes(), 0U);
  const int reads = log_.reads;
  Commit(1);
  EXPECT_EQ(log_.applied, UpTo(301));
  EXPECT_EQ(log_.reads, reads);
}

TEST_F(BoundedReplicaCoreTest, WhatIsCommittedWhileItCatchesUpComesInItsTurn) {
  Fail(StatusCode::kUnavailable);
  for (int i = 0; i < 50; ++i) Commit(1, 200U << 10);
  ASSERT_TRUE(Behind());
  Mend();
  host_.time.now += 5 * kMillisecond;
  for (int i = 0; i < 3; ++i) {
    Commit(1, 200U << 10);
    EXPECT_TRUE(Behind()) << "slices, so that the loop turns in between";
  }
  EXPECT_EQ(log_.applied, UpTo(log_.applied.size()));
  Pass(kMillisecond);
  EXPECT_EQ(log_.applied, UpTo(53));
}

TEST_F(BoundedReplicaCoreTest, AStoreThatWorksIsGivenAllAtOnce) {
  Commit(100, 1000);
  EXPECT_EQ(log_.applied, UpTo(100));
  EXPECT_EQ(log_.reads, 0);
}

TEST_F(BoundedReplicaCoreTest, AFailureWithinALargeCommitLeavesTheRestInTheLog) {
  Commit(1);
  Fail(StatusCode::kResourceExhausted);
  Commit(100, 1000);
  EXPECT_LE(core_->applier().waiting_bytes(), kBound);
  EXPECT_TRUE(Behind());
  Mend();
  Pass(520 * kMillisecond);
  EXPECT_EQ(log_.applied, UpTo(101));
}

TEST_F(BoundedReplicaCoreTest, ALogThatCannotBeReadIsToldAndTriedAgain) {
  Fail(StatusCode::kUnavailable);
  Commit(100, 1000);
  Mend();
  log_.failure = MakeStatus(StatusCode::kDataLoss, "as the test says");
  Pass(10 * kMillisecond);
  EXPECT_TRUE(Stuck());
  EXPECT_TRUE(Behind());
  EXPECT_FALSE(log_.applied.empty());
  EXPECT_EQ(host_.ended_with, 0);
  log_.failure = OkStatus();
  Pass(520 * kMillisecond);
  EXPECT_FALSE(Stuck());
  EXPECT_EQ(log_.applied, UpTo(100));
}

struct CachingReplicaCoreTest : ReplicaCoreTest {
  static constexpr std::size_t kValue = 100U << 10;
  CachingReplicaCoreTest() : ReplicaCoreTest(64U << 20, 64U << 20) {}
  void Write(int puts) {
    Commit(puts, kValue);
    Pass(kSecond);
  }
};

TEST_F(CachingReplicaCoreTest, ABusyNodeKeepsItsCaches) {
  for (int second = 0; second < 15; ++second) Write(4);
  EXPECT_EQ(core_->tail().source().first_index(), Index(1));
  EXPECT_EQ(store_->RingFirst(), 2);
  EXPECT_EQ(log_.trimmed_to, std::nullopt);
}

TEST_F(CachingReplicaCoreTest, AnIdleNodeShrinksItsCachesAndFlushes) {
  Write(60);
  Pass(IdleTrim::kIdleAfter + kSecond);
  const replica::TailSource& tail = core_->tail().source();
  EXPECT_EQ(tail.first_index(), Index(41)) << "20 entries fit";
  EXPECT_EQ(tail.last_index(), Index(60));
  EXPECT_EQ(store_->RingFirst(), 52) << "10 events fit, with their predecessors";
  EXPECT_EQ(log_.trimmed_to, IdleTrim::kKeptBytes);
  EXPECT_EQ(store_->upkeep().unflushed_bytes(), 0U);
  Write(30);
  EXPECT_EQ(tail.first_index(), Index(41));
  EXPECT_EQ(tail.last_index(), Index(90));
}

TEST_F(CachingReplicaCoreTest, TheLogTailShrinksASliceAtATime) {
  Write(60);
  const replica::TailSource& tail = core_->tail().source();
  Pass(IdleTrim::kIdleAfter - 2 * kSecond);
  for (Micros passed = 0; passed < 3 * kSecond; passed += IdleTrim::kSlicePause) {
    const std::size_t before = tail.window_bytes();
    Pass(IdleTrim::kSlicePause);
    ASSERT_LE(before - tail.window_bytes(), IdleTrim::kSliceBytes + 2 * kValue);
  }
  EXPECT_LE(tail.window_bytes(), IdleTrim::kKeptBytes);
}

TEST_F(CachingReplicaCoreTest, ASubscriberGetsEachEntryOnceAcrossATrim) {
  NotingConnection learner;
  const std::string bytes = replica::EncodeTailSubscribe({0, NodeId(9), {}, {}, 16U << 20});
  io::Frame subscribe;
  subscribe.type = io::FrameType::kTailSubscribe;
  subscribe.payload = bytes;
  Turn([&] {
    core_->tail().OnOpen(learner);
    core_->tail().OnFrame(learner, subscribe);
  });
  Write(60);
  Pass(IdleTrim::kIdleAfter + kSecond);
  ASSERT_GT(core_->tail().source().first_index(), Index(1));
  Write(5);
  Index last;
  for (const auto& [type, payload] : learner.frames) {
    if (type == io::FrameType::kTailState) continue;
    ASSERT_EQ(type, io::FrameType::kTailEntries);
    replica::TailEntries sent;
    ASSERT_TRUE(replica::DecodeTailEntries(payload, sent));
    for (const EntryPtr& entry : sent.entries) ASSERT_EQ(entry->index(), ++last);
  }
  EXPECT_EQ(last, Index(65));
  EXPECT_EQ(log_.reads, 0);
  core_->tail().OnClosed(learner, OkStatus());
}

TEST_F(ReplicaCoreTest, ANewNodeHasNoStateUntilItHasAppliedItsOwnRegistration) {
  Commit(5);
  EXPECT_FALSE(core_->board().facts().condition.has_data());
  replica::Registration own;
  own.id = NodeId(1);
  own.name = "own";
  log_.entries.push_back(Entry::Make(Term(1), Index(6), RecordKind::kControl,
                                     replica::EncodeRegistryChange(replica::RegistryJoin{own})));
  log_.committed.push_back(log_.entries.back());
  Commit(1);
  EXPECT_TRUE(core_->board().facts().condition.has_data());
}

TEST_F(ReplicaCoreTest, EntriesQueuedBeyondASnapshotAreAppliedAfterIt) {
  state::Machine machine(*store_);
  ASSERT_TRUE(machine.Load().ok());
  Applier applier(core_->turns(), host_, machine, {});
  for (int i = 0; i < 5; ++i) log_.Commit(mvcc::PutOp{.key = "key"});
  std::vector<Applier::Applied> applied;
  Fail(StatusCode::kResourceExhausted);
  applier.Apply(kSecond, log_.entries, log_, applied);
  ASSERT_TRUE(applier.failing());
  Mend();
  mvcc::ApplyOutput out;
  ASSERT_TRUE(store_->Apply({.entries = std::span(log_.entries).first(3)}, out).ok());
  applier.Restart(Index(3), Term(1));
  applier.Resume(kSecond, log_, applied);
  EXPECT_EQ(ViewRevision(), 6);
  EXPECT_TRUE(applier.caught_up());
  EXPECT_EQ(applier.waiting_bytes(), 0U);
}

TEST_F(ReplicaCoreTest, DefragmentWaitsUntilTheCompactedRowsAreErased) {
  Commit(100);
  mvcc::ViewPtr reader = store_->Pin(0);
  CommitCompaction(101);
  Turn([&] { core_->Submit(0, {DefragmentStore{}}); });
  Pass(3 * kSecond);
  EXPECT_EQ(io_.defragmented, 0);
  reader = nullptr;
  Pass(3 * kSecond);
  EXPECT_EQ(Rows(), 1);
  EXPECT_EQ(io_.defragmented, 1);
  EXPECT_EQ(core_->board().facts().defragmentations, 1U);
}

}  // namespace
}  // namespace coppice::node
