#include "voter/bootstrap/boot.h"

#include <gtest/gtest.h>

namespace coppice::voter {
namespace {

constexpr std::size_t kRecord = 100;  // bytes of each entry's record

EntryPtr MakeEntry(std::uint64_t term, std::uint64_t index) {
  return Entry::Make(Term(term), Index(index), RecordKind::kCommand,
                     std::string(kRecord - kRecordHeaderSize, 'x'));
}

wal::Recovered RecoveredTo(std::uint64_t last, std::uint64_t commit) {
  wal::Recovered recovered;
  recovered.hard_state.term = Term(9);
  recovered.hard_state.commit = Index(commit);
  recovered.first_index = Index(1);
  recovered.last_index = Index(last);
  return recovered;
}

TEST(BootLog, KeepsTheNewestEntriesThatFitAndTheTermsOfAll) {
  BootLog boot(Index(100), Term(1), 10 * kRecord);
  for (std::uint64_t i = 1; i <= 100; ++i) boot.Replay(MakeEntry(i <= 40 ? 2 : 3, i));
  const raft::BootState state = boot.Finish(RecoveredTo(100, 90), {});
  ASSERT_EQ(state.window.size(), 10U);
  EXPECT_EQ(state.window.front()->index(), Index(91));
  ASSERT_EQ(state.terms.size(), 2U);
  EXPECT_EQ(state.last_index, Index(100));
  EXPECT_EQ(state.applied, Index(100));
}

TEST(BootLog, KeepsWhatMayBeUncommittedHoweverMuchThatIs) {
  BootLog boot(Index(20), Term(1), 10 * kRecord);
  for (std::uint64_t i = 1; i <= 100; ++i) boot.Replay(MakeEntry(2, i));
  const raft::BootState state = boot.Finish(RecoveredTo(100, 90), {});
  ASSERT_EQ(state.window.size(), 80U);
  EXPECT_EQ(state.window.front()->index(), Index(21));
  EXPECT_EQ(state.window.back()->index(), Index(100));
}

TEST(BootLog, LeavesACommittedBacklogOnDiskExceptForItsNewestConfiguration) {
  BootLog boot(Index(20), Term(1), 10 * kRecord, /*commit=*/Index(70));
  for (std::uint64_t i = 1; i <= 100; ++i) {
    const bool configuration = i % 20 == 0;
    boot.Replay(configuration ? Entry::Make(Term(2), Index(i), RecordKind::kConfiguration, "")
                              : MakeEntry(2, i));
  }
  const raft::BootState state = boot.Finish(RecoveredTo(100, 70), {});
  EXPECT_EQ(state.window.front()->index(), Index(71));
  const std::vector<EntryPtr> unapplied = raft::UnappliedEntries(state);
  ASSERT_EQ(unapplied.size(), 31U);
  EXPECT_EQ(unapplied.front()->index(), Index(60));
}

TEST(BootLog, WhatIsAppliedIsCommittedAndNothingBehindTheEndIs) {
  BootLog applied_further(Index(7), Term(1), 10 * kRecord);
  EXPECT_EQ(applied_further.Finish(RecoveredTo(8, 3), {}).hard_state.commit, Index(7));
  BootLog torn(Index(7), Term(1), 10 * kRecord);
  EXPECT_EQ(torn.Finish(RecoveredTo(8, 12), {}).hard_state.commit, Index(8));
}

TEST(BootLog, TheTermIsThatOfTheStateAtLeast) {
  wal::Recovered recovered = RecoveredTo(8, 8);
  recovered.hard_state.vote = NodeId(3);
  EXPECT_EQ(BootLog(Index(8), Term(9), 0).Finish(recovered, {}).hard_state.vote, NodeId(3));
  const raft::HardState later = BootLog(Index(8), Term(10), 0).Finish(recovered, {}).hard_state;
  EXPECT_EQ(later.term, Term(10));
  EXPECT_EQ(later.vote, NodeId(0));
}

TEST(BootLog, AnEmptyLogIsAnEmptyWindow) {
  BootLog boot(Index(0), Term(0), 10 * kRecord);
  const raft::BootState state = boot.Finish(RecoveredTo(0, 0), {});
  EXPECT_TRUE(state.window.empty());
  EXPECT_TRUE(state.terms.empty());
}

TEST(CommitThrough, TrustsOnlyAnEntryThatTheLogHas) {
  raft::BootState boot;
  boot.terms = {{Index(1), Term(1)}, {Index(5), Term(3)}};
  boot.last_index = Index(8);
  EXPECT_FALSE(CommitThrough(Index(9), Term(3), boot));
  EXPECT_FALSE(CommitThrough(Index(5), Term(1), boot));
  EXPECT_EQ(boot.hard_state.commit, Index(0));
  EXPECT_TRUE(CommitThrough(Index(5), Term(3), boot));
  EXPECT_TRUE(CommitThrough(Index(4), Term(1), boot));
  EXPECT_EQ(boot.hard_state.commit, Index(5));
}

}  // namespace
}  // namespace coppice::voter
