#include "voter/apply_backlog.h"

#include <gtest/gtest.h>

#include <string>
#include <vector>

namespace coppice::voter {
namespace {

class ApplyBacklogTest : public testing::Test {
 protected:
  // Commits one entry, and returns its size.
  std::uint64_t Commit(std::size_t size = 10) {
    const std::vector<EntryPtr> entries{
        Entry::Make(Term(1), Index(++last_), RecordKind::kCommand, std::string(size, 'x'))};
    backlog_.Committed(now_, entries);
    return entries[0]->record().size();
  }
  void CommitAndApplyAfter(Micros wait) {
    Commit();
    now_ += wait;
    backlog_.Applied(now_, Index(last_));
  }

  Time now_ = 100 * kSecond;
  std::uint64_t last_ = 0;
  ApplyBacklog backlog_{kSecond};
};

TEST_F(ApplyBacklogTest, CountsTheBytesThatWait) {
  const std::uint64_t first = Commit(100'000);
  const std::uint64_t second = Commit(200'000);
  backlog_.Applied(now_, Index(1));
  EXPECT_EQ(backlog_.applied_bytes(), first);
  EXPECT_EQ(backlog_.bytes(), second);
  backlog_.Applied(now_, Index(1000));  // a snapshot
  EXPECT_EQ(backlog_.bytes(), 0U);
}

TEST_F(ApplyBacklogTest, APipelineThatNeverEmptiesIsNotSlow) {
  Commit();
  for (int i = 0; i < 1000; ++i) {
    now_ += 10 * kMillisecond;
    Commit();
    backlog_.Applied(now_, Index(last_ - 1));
    ASSERT_EQ(backlog_.RecentMax(now_), 0);
  }
}

TEST_F(ApplyBacklogTest, RemembersOneSlowEntryWithoutCallingItLasting) {
  CommitAndApplyAfter(1500 * kMillisecond);
  EXPECT_EQ(backlog_.LastingWait(now_), 0);
  EXPECT_EQ(backlog_.RecentMax(now_ + 4 * kSecond), 1500 * kMillisecond);
  now_ += 6 * kSecond;
  EXPECT_EQ(backlog_.RecentMax(now_), 0);
  CommitAndApplyAfter(1500 * kMillisecond);
  EXPECT_EQ(backlog_.LastingWait(now_), 0);
}

TEST_F(ApplyBacklogTest, SlowEntriesInARowLastUntilAFastOne) {
  for (int i = 0; i < 4; ++i) {
    EXPECT_EQ(backlog_.LastingWait(now_), 0);
    CommitAndApplyAfter(500 * kMillisecond);
  }
  EXPECT_EQ(backlog_.LastingWait(now_), 500 * kMillisecond);
  CommitAndApplyAfter(kMillisecond);
  EXPECT_EQ(backlog_.LastingWait(now_), 0);
}

TEST_F(ApplyBacklogTest, AnEntryThatIsNeverAppliedLasts) {
  Commit();
  EXPECT_EQ(backlog_.LastingWait(now_ + kSecond), 0);
  EXPECT_EQ(backlog_.LastingWait(now_ + 3 * kSecond), 3 * kSecond);
}

}  // namespace
}  // namespace coppice::voter
