#include "common/archive/retention.h"

#include <gtest/gtest.h>

#include <algorithm>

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
    while (Prune(target, bases_[0].chain, retention, 1).deleted > 0) {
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
  PruneAll({.now = 260});
  EXPECT_FALSE(Has(bases_[0]) || Has(bases_[0].Part(0)));
  EXPECT_EQ(RevisionAt({.time = 260}), 5);
  EXPECT_EQ(RevisionAt({.time = 199}), 0);
  EXPECT_EQ(Count(Kind::kSegment), 6);
}

TEST_F(RetentionTest, AnotherHistoryStaysWholeUntilItIsAbandoned) {
  TestLearner other(*this, "l1", /*term_id=*/2);
  other.BeginChain();
  WriteBases(other);
  PruneAll({.now = kAbandonedAfter + 440, .bases_min = 2});
  EXPECT_EQ(Count(Kind::kBase), 2 + 4);
  EXPECT_EQ(RevisionAt({.revision = 3}), 3) << "it now begins first";
  PruneAll({.now = kAbandonedAfter + 460, .period = 100, .bases_min = 2});
  EXPECT_EQ(Count(Kind::kBase), 2 + 2);
  for (const std::size_t history : {0, 1}) {
    EXPECT_EQ(RevisionAt({.revision = 6}, history), 6);
    EXPECT_EQ(RevisionAt({}, history), 9);
  }
}

TEST_F(RetentionTest, AnotherHistoryMayStillBeWritingItsFirstBase) {
  TestLearner other(*this, "l1", /*term_id=*/2);
  other.BeginChain();
  const Name segment = other.PutAndSeal(100);
  const Name base = other.Base();
  ASSERT_TRUE(target.Delete(base).ok());
  PruneAll({.now = 1000});
  EXPECT_TRUE(Has(segment) && Has(base.Part(0)));
  PruneAll({.now = kAbandonedAfter + 1000});
  EXPECT_FALSE(Has(segment) || Has(base.Part(0)));
}

TEST_F(RetentionTest, ABaseThatLacksAPartDoesNotReplaceAWholeOne) {
  ASSERT_TRUE(target.Delete(bases_[3].Part(1)).ok());
  ASSERT_TRUE(Prune(target, bases_[0].chain, {.now = INT64_MAX}, 100).error.ok());
  EXPECT_FALSE(Has(bases_[1]));
  EXPECT_EQ(RevisionAt({}), 9);
}

TEST_F(RetentionTest, DeletesNothingIfItsOwnChainIsNotListed) {
  EXPECT_EQ(Prune(target, ChainName("l1", 99), {.now = INT64_MAX}, 100).deleted, 0U);
}

// RefusingTarget refuses to delete some objects.
struct RefusingTarget final : Target {
  explicit RefusingTarget(Target& the_target) : target(the_target) {}
  Status Put(const Name& name, std::string_view bytes) override { return target.Put(name, bytes); }
  StatusOr<std::string> Get(const Name& name) override { return target.Get(name); }
  Status List(const std::string& folder, const std::string& after, const Visit& visit) override {
    return target.List(folder, after, visit);
  }
  Status Delete(const Name& name) override {
    if (std::ranges::count(locked, name) == 0) return target.Delete(name);
    return MakeStatus(StatusCode::kFailedPrecondition, "it is locked");
  }

  Target& target;
  std::vector<Name> locked;
};

TEST_F(RetentionTest, ARefusedDeleteStopsNoOtherAndIsRepeated) {
  RefusingTarget refusing(target);
  refusing.locked = {bases_[0].Part(0), bases_[1]};
  EXPECT_FALSE(Prune(refusing, bases_[0].chain, {.now = INT64_MAX}, 100).error.ok());
  EXPECT_FALSE(Has(bases_[0]) || Has(bases_[0].Part(1)));
  EXPECT_EQ(Count(Kind::kSegment), 6);
  EXPECT_EQ(RevisionAt({.revision = 5}), 5) << "a base that stays keeps its parts and its log";
  refusing.locked.clear();
  EXPECT_TRUE(Prune(refusing, bases_[0].chain, {.now = INT64_MAX}, 100).error.ok());
  EXPECT_EQ(Count(Kind::kPart), 2);
  EXPECT_EQ(Count(Kind::kSegment), 2);
}

TEST_F(RetentionTest, DeletesOnlyItsOwnObjects) {
  TestLearner other(*this, "l10");
  const std::vector<Name> others = WriteBases(other);
  const std::string stray = "a/" + bases_[0].ToString() + ".copy";
  ASSERT_TRUE(disk.Open(stray, io::Disk::Mode::kCreate).ok());
  PruneAll({.now = INT64_MAX});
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
  PruneAll({.now = 490});
  EXPECT_TRUE(Has(segment) && Has(base.Part(0)));
  PruneAll({.now = 510});
  EXPECT_FALSE(Has(segment) || Has(base.Part(0)));
}

}  // namespace
}  // namespace coppice::archive
