#include <numeric>

#include "common/node/testing/replica_core_fixture.h"

namespace coppice::node {
namespace {

class WritePipelineTest : public ReplicaCoreTest {
 protected:
  explicit WritePipelineTest(std::size_t waiting_bytes_max = 64U << 20)
      : ReplicaCoreTest(waiting_bytes_max, 1U << 20, nullptr, /*pipeline_entries=*/4) {}

  std::size_t Jobs() { return host_.jobs["apply"].size(); }
  void RunOne(const std::string& worker = "apply") {
    ASSERT_FALSE(host_.jobs[worker].empty());
    const auto [work, done] = host_.jobs[worker].front();
    host_.jobs[worker].pop_front();
    work();
    Turn(done);
  }
  void RunAll() {
    for (Pass(1); Jobs() > 0; Pass(1)) RunOne();
  }
  void ExpectEachAppliedOnce() {
    std::vector<std::uint64_t> all(log_.entries.size());
    std::iota(all.begin(), all.end(), 1);
    EXPECT_EQ(log_.applied, all);
  }
};

TEST_F(WritePipelineTest, SmallBatchesAreAppliedOnTheLoopUnlessTheWorkerIsBusy) {
  Commit(3);
  EXPECT_EQ(core_->applied(), Index(3));
  Commit(4);
  Commit(1);
  EXPECT_EQ(Jobs(), 2);
  EXPECT_EQ(core_->applied(), Index(3));
  EXPECT_TRUE(core_->applier().keeps_up());
  RunAll();
  Commit(1);
  ExpectEachAppliedOnce();
}

TEST_F(WritePipelineTest, CommitsBeyondTheBoundWaitAsOneBatch) {
  for (int i = 0; i < 50; ++i) Commit(4);
  EXPECT_EQ(Jobs(), 8);
  for (int i = 0; i < 9; ++i) RunOne();
  ExpectEachAppliedOnce();
}

TEST_F(WritePipelineTest, AHeldApplierGetsTheStoreBackAfterOneBatch) {
  state::Machine machine(*store_);
  ASSERT_TRUE(machine.Load().ok());
  Applier::Options options;
  options.pipeline_entries = 4;
  Applier applier(core_->turns(), host_, machine, options);
  std::vector<EntryPtr> entries;
  for (std::uint64_t i = 1; i <= 2000; ++i) {
    entries.push_back(Entry::Make(Term(1), Index(i), RecordKind::kCommand,
                                  mvcc::EncodeCommand(mvcc::PutOp{.key = "key"})));
  }
  std::vector<Applier::Applied> applied;
  applier.Apply(kSecond, entries, log_, applied);
  RunOne();
  applier.Hold(true);
  RunAll();
  applier.Resume(kSecond, log_, applied);
  EXPECT_FALSE(applier.lent());
  EXPECT_EQ(applier.applied(), Index(512));
  EXPECT_EQ(applier.NextDeadline(), kNever);
  applier.Hold(false);
  for (int turn = 0; turn < 10; ++turn, RunAll()) applier.Resume(kSecond, log_, applied);
  EXPECT_EQ(ViewRevision(), 2001);
}

TEST_F(WritePipelineTest, ABacklogIsNotKeepingUp) {
  Commit(10'000);
  EXPECT_FALSE(core_->applier().keeps_up());
}

TEST_F(WritePipelineTest, RowsAreInsertedByTheEngineWorkerOrAtTheStop) {
  Commit(4);
  RunOne();
  EXPECT_EQ(ViewRevision(), 5);
  EXPECT_EQ(writes_, 0);
  RunOne("engine");
  EXPECT_EQ(writes_, 1);
  Commit(4);
  RunOne();
  ASSERT_TRUE(core_->Stop().ok());
  disk_->Crash();
  EXPECT_EQ(writes_, 2);
  EXPECT_EQ(Rows(), 8);
}

TEST_F(WritePipelineTest, NothingIsHandedOverBehindABarrier) {
  Commit(4);
  log_.Commit(mvcc::ReadLeaseOp{});
  Commit(4);
  EXPECT_EQ(Jobs(), 1);
  RunOne();
  EXPECT_EQ(core_->applied(), Index(5));
  RunAll();
  ExpectEachAppliedOnce();
}

TEST_F(WritePipelineTest, ALongCommandKeepsItsPlace) {
  for (int i = 100; i < 200; ++i) log_.Commit(mvcc::PutOp{.key = std::to_string(i)});
  log_.Commit(mvcc::DeleteOp{.range = mvcc::KeyRange::FromWire("1", "2")});
  Commit(4);
  Commit(4);
  RunOne();
  EXPECT_EQ(core_->applied(), Index(100)) << "earlier commands do not wait for it";
  RunAll();
  ExpectEachAppliedOnce();
  EXPECT_EQ(store_->KeyCount(), 1);
}

TEST_F(WritePipelineTest, AFullDiskStopsThePipelineAndLosesNothing) {
  for (int i = 0; i < 4; ++i) Commit(4);
  RunOne();
  Fail(StatusCode::kResourceExhausted);
  RunOne("engine");
  RunOne();
  EXPECT_TRUE(Stuck());
  EXPECT_EQ(Rows(), 4) << "the history of what was served stays readable";
  Mend();
  Commit(4);
  RunAll();
  EXPECT_EQ(ViewRevision(), 5) << "the slices behind the failed one are skipped";
  Pass(kSecond);
  RunAll();
  ExpectEachAppliedOnce();
  EXPECT_EQ(Rows(), 20);
}

TEST_F(WritePipelineTest, ACompactionIsErasedAlthoughThePipelineNeverEmpties) {
  log_.Commit(mvcc::PutOp{.key = "key"});
  Commit(99);
  CommitCompaction(101);
  for (int i = 0; i < 10; ++i) {
    Commit(4);
    RunOne();
    if (i == 1) core_->Submit(0, {AwaitErased{{0, NoIo::kErase}}});
    ASSERT_TRUE(core_->applier().lent());
  }
  EXPECT_EQ(io_.erased, 1);
  EXPECT_EQ(Rows(), 1 + 8 * 4);
}

struct BoundedWritePipelineTest : WritePipelineTest {
  BoundedWritePipelineTest() : WritePipelineTest(10'000) {}
};

TEST_F(BoundedWritePipelineTest, WhatDoesNotFitIsReadBackFromTheLog) {
  Commit(2000);
  EXPECT_TRUE(Behind());
  for (Pass(1); Jobs() > 0; Pass(1)) {
    Commit(0);
    EXPECT_LE(core_->applier().waiting_bytes(), 20'000);
    RunOne();
  }
  ExpectEachAppliedOnce();
}

}  // namespace
}  // namespace coppice::node
