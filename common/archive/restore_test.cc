#include "common/archive/restore.h"

#include <gtest/gtest.h>

#include "common/archive/testing/test_archive.h"

namespace coppice::archive {
namespace {

bool Names(const std::vector<Status>& damage, const Name& name, std::string_view what) {
  return damage.size() == 1 &&
         MessageOf(damage[0]).starts_with("object " + name.ToString() + ": " + std::string(what));
}

// The writes at the times 100, 200, 300 and 400 make the revisions 2 to 5.
class RestoreTest : public testing::Test, protected TestArchive {
 protected:
  static std::vector<Name> WriteFour(TestLearner& learner) {
    std::vector<Name> names = {learner.Base()};
    for (const Micros time : {100, 200, 300, 400}) names.push_back(learner.PutAndSeal(time));
    return names;
  }
  void Rewrite(const Name& name, void (*change)(Header&)) {
    Object object = ReadObject(target, name).value();
    change(object.header);
    ASSERT_TRUE(target.Put(name, EncodeObject(object.header, object.body())).ok());
  }
  std::vector<Status> Damage() {
    Verification found;
    for (const History& history : Histories()) {
      for (const Chain& chain : history.chains) EXPECT_TRUE(Verify(workspace, chain, found).ok());
    }
    return found.damage;
  }

  TestLearner learner_{*this, "l1"};
  const std::vector<Name> names_ = WriteFour(learner_);
};

TEST_F(RestoreTest, StopsAtTheLastWriteThroughATime) {
  learner_.Put(500);
  learner_.PutAndSeal(600);
  EXPECT_EQ(RevisionAt({.time = 199}), 2);
  EXPECT_EQ(RevisionAt({.time = 200}), 3);
  EXPECT_EQ(RevisionAt({.time = 550}), 6);
  EXPECT_EQ(RevisionAt({.revision = 6}), 6);
  EXPECT_EQ(RevisionAt({}), 7);
  EXPECT_TRUE(Damage().empty());
}

TEST_F(RestoreTest, RefusesATimeThatTheLearnerHasNotConfirmed) {
  EXPECT_EQ(RevisionAt({.time = 450}), 0);
  EXPECT_EQ(Export({.time = 450}).furthest, names_[4]);
  learner_.Seal(460);
  EXPECT_EQ(RevisionAt({.time = 450}), 5);
  EXPECT_EQ(RevisionAt({.revision = 6}), 0);
}

TEST_F(RestoreTest, TrustsAStampMoreThanTheLearnersClock) {
  learner_.Seal(9000);
  learner_.PutAndSeal(500);
  learner_.PutAndSeal(700);
  EXPECT_EQ(RevisionAt({.time = 600}), 6);
}

TEST_F(RestoreTest, ExpiresALeaseThatWasGrantedBeforeTheBase) {
  learner_.Write(mvcc::LeaseGrantOp{.id = 9, .ttl = 5}, 500);
  learner_.Write(mvcc::PutOp{.key = "leased", .lease = 9}, 600);
  const Index granted = learner_.Seal().last - 2;
  learner_.Base();
  learner_.Write(mvcc::LeaseRevokeOp{.id = 9, .granted = granted}, 700);
  learner_.Seal();
  EXPECT_EQ(Export({.time = 650}).replay->store().KeyCount(), 5U);
  EXPECT_EQ(Export({}).replay->store().KeyCount(), 4U);
}

TEST_F(RestoreTest, RefusesATimeAmongWritesWithoutStamps) {
  learner_.Write(mvcc::PutOp{.key = "unstamped"}, 0);
  learner_.Seal(600);
  learner_.Seal(700);
  EXPECT_TRUE(
      absl::IsFailedPrecondition(Restore(workspace, Histories()[0], {.time = 500}).status()));
  EXPECT_EQ(RevisionAt({.time = 650}), 6);
}

TEST(Restore, GoesByTheLearnersClockIfNoWriteHasAStamp) {
  TestArchive archive;
  TestLearner learner(archive, "l1");
  learner.Base();
  for (const Micros time : {100, 300}) {
    learner.Write(mvcc::PutOp{.key = "unstamped"}, 0);
    learner.Seal(time);
    learner.Seal(time + 100);
  }
  EXPECT_EQ(archive.RevisionAt({.time = 150}), 2);
}

TEST_F(RestoreTest, NamesAMissingSegmentAndDoesNotCrossIt) {
  ASSERT_TRUE(target.Delete(names_[3]).ok());
  const Restoration restored = Export({});
  EXPECT_EQ(restored.replay, nullptr);
  EXPECT_TRUE(Names(restored.damage, names_[3], "it is missing"));
  EXPECT_EQ(restored.furthest, names_[2]);
  EXPECT_EQ(RevisionAt({.time = EndTimeOf(names_[2])}), 3);
  EXPECT_TRUE(Names(ReadCoverage(target, Histories()[0])->missing, names_[3], "it is missing"));
  EXPECT_TRUE(Names(Damage(), names_[3], "it is missing"));
}

TEST_F(RestoreTest, NamesATruncatedOrForeignSegment) {
  ASSERT_TRUE(target.Put(names_[3], target.Get(names_[3])->substr(0, 90)).ok());
  EXPECT_TRUE(Names(Export({}).damage, names_[3], "it is truncated"));
  EXPECT_EQ(Export({}).furthest, names_[2]);
  EXPECT_EQ(RevisionAt({.time = EndTimeOf(names_[2])}), 3);
  ASSERT_TRUE(target.Put(names_[3], *target.Get(names_[2])).ok());
  EXPECT_TRUE(Names(Export({}).damage, names_[3], "it is foreign"));
  Rewrite(names_[2], [](Header& header) { ++header.cluster_id; });
  EXPECT_TRUE(Names(Export({}).damage, names_[2], "it is foreign"));
}

TEST_F(RestoreTest, NoticesAReplayThatDiffersFromTheLearners) {
  const Name base = learner_.Base();
  Rewrite(base, [](Header& header) { ++header.hash->hash; });
  EXPECT_EQ(Damage().size(), 2U) << "both the log before the base and its files differ";
  Rewrite(names_[2], [](Header& header) { ++header.digest; });
  EXPECT_TRUE(Names(Export({.revision = 4}).damage, names_[2], "replaying it"));
}

TEST_F(RestoreTest, FallsBackToAnEarlierBase) {
  const Name base = learner_.Base();
  learner_.PutAndSeal(500);
  ASSERT_TRUE(target.Delete(base.Part(0)).ok());
  EXPECT_EQ(RevisionAt({}), 6);
  EXPECT_TRUE(Names(Export({}).damage, base.Part(0), "it is missing"));
  EXPECT_EQ(ReadCoverage(target, Histories()[0])->stretches.size(), 1U);
}

TEST_F(RestoreTest, FallsBackToAnotherLearner) {
  TestLearner other(*this, "l2");
  const std::vector<Name> others = WriteFour(other);
  ASSERT_EQ(Histories().size(), 1U);
  for (const Name& lost : {names_[2], others[2]}) {
    const std::string bytes = *target.Get(lost);
    ASSERT_TRUE(target.Delete(lost).ok());
    EXPECT_EQ(RevisionAt({}), 5);
    ASSERT_TRUE(target.Put(lost, bytes).ok());
  }
}

TEST_F(RestoreTest, ReportsAGapWithItsReason) {
  learner_.Put(500);
  learner_.Put(600);
  learner_.BeginChain();
  learner_.Base("why");
  learner_.PutAndSeal(700);
  EXPECT_EQ(RevisionAt({.time = 550}), 0);
  EXPECT_EQ(RevisionAt({.revision = 6}), 0);
  EXPECT_EQ(RevisionAt({.time = 650}), 7);
  const Coverage coverage = *ReadCoverage(target, Histories()[0]);
  ASSERT_EQ(coverage.stretches.size(), 2U);
  EXPECT_EQ(coverage.stretches[0].last, names_[4]);
  EXPECT_EQ(coverage.stretches[1].why_after_gap, "why");
}

TEST_F(RestoreTest, FindsTheLogOfChainsWithoutABase) {
  learner_.BeginChain();
  const Name only_base = learner_.Base();
  learner_.PutAndSeal(500);
  const Name second_end = learner_.PutAndSeal(600);
  learner_.BeginChain();
  learner_.Base();
  learner_.PutAndSeal(700);
  learner_.BeginChain();
  learner_.Seal(900);  // without entries
  EXPECT_EQ(*FindLogsWithoutBase(target), std::vector<Name>());
  const Name unfinished_end = learner_.PutAndSeal(1000);
  ASSERT_TRUE(target.Delete(only_base).ok());
  EXPECT_EQ(*FindLogsWithoutBase(target), (std::vector{second_end, unfinished_end}));
}

TEST_F(RestoreTest, EndsAStretchNoEarlierThanItBegins) {
  learner_.Put(500);
  learner_.BeginChain();
  const Name base = learner_.Base();
  learner_.Seal(450);
  EXPECT_EQ(ReadCoverage(target, Histories()[0])->stretches.back().last, base);
}

TEST_F(RestoreTest, TellsARolledBackClusterFromTheOldOne) {
  learner_.Elect(0xa);
  learner_.PutAndSeal(500);
  TestLearner other(*this, "l2");
  WriteFour(other);
  other.Elect(0xb);
  other.Put(500);
  other.PutAndSeal(600);
  ASSERT_EQ(Histories().size(), 2U);
  EXPECT_EQ(Histories()[0].id, "0000000000000001");
  EXPECT_EQ(Histories()[1].id, "000000000000000b");
  EXPECT_EQ(RevisionAt({}, 0), 6);
  EXPECT_EQ(RevisionAt({}, 1), 7);
  EXPECT_FALSE(Spans(Histories()[0], {.time = 550}));
  EXPECT_TRUE(Spans(Histories()[1], {.time = 550}));
}

}  // namespace
}  // namespace coppice::archive
