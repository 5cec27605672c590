#include "common/archive/retention.h"

#include <gtest/gtest.h>

#include "common/archive/testing/test_archive.h"

namespace coppice::archive {
namespace {

class RetentionTest : public testing::Test, protected TestArchive {
 protected:
  // Writes bases at the times 100, 200, 300 and 400, with a write between each two.
  static std::vector<Name> WriteBases(TestLearner& learner) {
    std::vector<Name> bases;
    for (const Micros time : {100, 200, 300, 400}) {
      learner.PutAndSeal(time);
      bases.push_back(learner.Base());
      learner.PutAndSeal(time + 50);
    }
    return bases;
  }
  // One object at a time, as if it were interrupted after each.
  void PruneAll(const Retention& retention) {
    while (Prune(target, "l1", retention, 1).value()) {
      for (const History& history : Histories()) {
        EXPECT_TRUE(ReadCoverage(target, history)->missing.empty());
      }
    }
  }
  int Count(Kind kind) {
    int count = 0;
    EXPECT_TRUE(target.List(FolderOf(kind, "l1"), "", [&](const Name&) { return ++count; }).ok());
    return count;
  }

  TestLearner learner_{*this, "l1"};
  const std::vector<Name> bases_ = WriteBases(learner_);
};

TEST_F(RetentionTest, KeepsTheBaseBeforeTheCutoff) {
  PruneAll({.cutoff = 260});
  EXPECT_FALSE(Has(bases_[0]) || Has(bases_[0].Part(0)));
  EXPECT_EQ(RevisionAt({.time = 260}), 5);
  EXPECT_EQ(RevisionAt({.time = 199}), 0);
  EXPECT_EQ(Count(Kind::kSegment), 6);
}

TEST_F(RetentionTest, AWrongClockLeavesTheMinimumOfEachHistory) {
  TestLearner recreated(*this, "l1", /*term_id=*/2);
  recreated.BeginChain();
  WriteBases(recreated);
  PruneAll({.cutoff = INT64_MAX, .bases_min = 2});
  EXPECT_EQ(Count(Kind::kBase), 4);
  for (const std::size_t history : {0, 1}) {
    EXPECT_EQ(RevisionAt({.time = 300}, history), 6);
    EXPECT_EQ(RevisionAt({}, history), 9);
  }
}

TEST_F(RetentionTest, DeletesOnlyItsOwnObjects) {
  TestLearner other(*this, "l10");
  const std::vector<Name> others = WriteBases(other);
  const std::string stray = "a/" + bases_[0].ToString() + ".copy";
  ASSERT_TRUE(disk.Open(stray, io::Disk::Mode::kCreate).ok());
  PruneAll({.cutoff = INT64_MAX});
  EXPECT_EQ(Count(Kind::kBase), 1);
  EXPECT_TRUE(Has(others[0]));
  EXPECT_EQ(RevisionAt({.time = 100}), 2);
  EXPECT_TRUE(disk.Open(stray, io::Disk::Mode::kMustExist).ok());
}

TEST_F(RetentionTest, RemovesAnUnfinishedBaseOnceItIsOld) {
  learner_.BeginChain();
  const Name segment = learner_.PutAndSeal(500);
  const Name base = learner_.Base();
  ASSERT_TRUE(target.Delete(base).ok());
  PruneAll({.cutoff = 490});
  EXPECT_TRUE(Has(segment) && Has(base.Part(0)));
  PruneAll({.cutoff = 510});
  EXPECT_FALSE(Has(segment) || Has(base.Part(0)));
}

}  // namespace
}  // namespace coppice::archive
