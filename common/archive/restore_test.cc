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
  std::string Refusal(Micros time) {
    const Status status = Restore(workspace, Histories()[0], {.time = time}).status();
    EXPECT_TRUE(absl::IsFailedPrecondition(status));
    return std::string(MessageOf(status));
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

TEST_F(RestoreTest, RefusesATimeThatTheVotersHaveNotConfirmed) {
  learner_.Seal(9000);
  EXPECT_EQ(RevisionAt({.time = 450}), 0);
  EXPECT_EQ(Export({.time = 450}).furthest->time, 400);
  EXPECT_EQ(EndTimeOf(ReadCoverage(target, Histories()[0])->stretches.back().last), 400);
  learner_.Confirm(460);
  learner_.Seal();
  EXPECT_EQ(RevisionAt({.time = 450}), 5);
  EXPECT_EQ(RevisionAt({.revision = 6}), 0);
}

TEST_F(RestoreTest, IgnoresTheClockOfALearnerThatHasStopped) {
  learner_.Seal(9000);
  TestLearner other(*this, "l2");
  for (const Micros time : {100, 200, 300}) other.Put(time);
  other.BeginChain();
  other.Base();
  for (const Micros time : {400, 500, 600}) other.PutAndSeal(time);
  learner_.Base();
  EXPECT_EQ(RevisionAt({.time = 550}), 6);
}

TEST_F(RestoreTest, RefusesATimeNextToAClampedStamp) {
  for (int i = 0; i < 2; ++i) learner_.WriteStamped(mvcc::PutOp{.key = "k"}, {400, 90, true});
  learner_.PutAndSeal(700);
  learner_.PutAndSeal(800);
  EXPECT_EQ(Refusal(500), "a stamp next to it is clamped; it is at one of the revisions 5 to 7");
  EXPECT_EQ(Export({.time = 500, .inexact = true}).revision_min, 5);
  EXPECT_EQ(RevisionAt({.time = 750}), 8);
}

TEST_F(RestoreTest, RefusesATimeBeforeAStampThatTheClocksLaterContradict) {
  constexpr Micros kAhead = 60 * kSecond;
  learner_.PutAndSeal(kAhead);
  learner_.WriteStamped(mvcc::PutOp{.key = "k"}, {kAhead, kAhead - 600, true});
  learner_.Seal();
  learner_.PutAndSeal(kAhead + 1);
  EXPECT_EQ(Refusal(700),
            "the next stamp was ahead of the voters' clocks; it is at one of the revisions 5 to 8");
  EXPECT_EQ(RevisionAt({.time = 350}), 4);
}

TEST_F(RestoreTest, AClampedStampHidesATimeOnlyIfAWriteHasIt) {
  learner_.WriteStamped(mvcc::TxnOp(), {500, 0, true});
  learner_.Seal();
  EXPECT_EQ(RevisionAt({.time = 450}), 5);
  learner_.WriteStamped(mvcc::PutOp{.key = "k"}, {500, 0, true});
  learner_.Seal();
  EXPECT_EQ(Refusal(450), "a stamp next to it is clamped; it is at one of the revisions 5 to 6");
}

TEST_F(RestoreTest, ADoubtWithoutAWriteHidesATimeUntilTheLogHasPassedIt) {
  constexpr Micros kAhead = 60 * kSecond;
  learner_.Confirm(kAhead);
  learner_.WriteStamped(mvcc::TxnOp(), {kAhead, kAhead - 600, true});
  learner_.Seal();
  EXPECT_EQ(RevisionAt({.time = 700}), 0) << "a write may still come before it";
  learner_.Confirm(kAhead + 1);
  learner_.Seal();
  EXPECT_EQ(RevisionAt({.time = 700}), 5);
}

TEST_F(RestoreTest, RefusesATimeBeforeTheClustersFirstStamp) {
  EXPECT_EQ(RevisionAt({.time = 99}), 0);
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
  learner_.Confirm(600);
  learner_.Confirm(700);
  learner_.Seal();
  EXPECT_EQ(Refusal(500), "writes around it have no stamps; it is at one of the revisions 5 to 6");
  EXPECT_EQ(RevisionAt({.time = 650}), 6);
}

TEST(Restore, DoesNotGoByTheLearnersClockIfNoWriteHasAStamp) {
  TestArchive archive;
  TestLearner learner(archive, "l1");
  learner.Base();
  for (const Micros time : {100, 300}) {
    learner.Write(mvcc::PutOp{.key = "unstamped"}, 0);
    learner.Seal(time);
    learner.Seal(time + 100);
  }
  EXPECT_EQ(archive.RevisionAt({.time = 150}), 0);
  EXPECT_EQ(archive.RevisionAt({}), 3);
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

TEST_F(RestoreTest, DoesNotHideAGapBehindALearnersClock) {
  learner_.Seal(9000);
  learner_.Put(500);
  learner_.BeginChain();
  learner_.Base();
  EXPECT_EQ(ReadCoverage(target, Histories()[0])->stretches.size(), 2U);
}

TEST_F(RestoreTest, TheLastMomentIsLostWithItsBaseButNotBeforeThatIsWritten) {
  learner_.BeginChain();
  learner_.PutAndSeal(500);
  EXPECT_EQ(FindLogsWithoutBase(target)->size(), 1U);
  EXPECT_EQ(RevisionAt({}), 5);
  const Name base = learner_.Base();
  learner_.Seal(550);
  EXPECT_TRUE(FindLogsWithoutBase(target)->empty());
  ASSERT_TRUE(target.Delete(base).ok());
  const Restoration restored = Export({});
  EXPECT_EQ(restored.replay, nullptr);
  EXPECT_EQ(restored.damage.size(), 1U);
  EXPECT_EQ(restored.furthest, names_[4]);
  learner_.BeginChain();
  learner_.Base();
  EXPECT_EQ(RevisionAt({}), 6);
}

TEST_F(RestoreTest, WhatRetentionDeletesMeanwhileIsNoDamage) {
  learner_.Base();
  learner_.PutAndSeal(500);
  const History history = Histories()[0];
  for (const Name& name : {names_[0], names_[0].Part(0), names_[1]}) {
    ASSERT_TRUE(target.Delete(name).ok());
  }
  Verification found;
  EXPECT_TRUE(Verify(workspace, history.chains[0], found).ok());
  EXPECT_TRUE(found.damage.empty());
  EXPECT_EQ(found.bases, 1U);
  EXPECT_TRUE(ReadCoverage(target, history)->missing.empty());
}

// WatchedTarget counts listings, and refuses to read the objects with a prefix.
class WatchedTarget final : public Target {
 public:
  WatchedTarget(Target& target, std::string cold) : target_(target), cold_(std::move(cold)) {}
  Status Put(const Name& name, std::string_view bytes) override { return target_.Put(name, bytes); }
  Status Delete(const Name& name) override { return target_.Delete(name); }
  StatusOr<std::string> Get(const Name& name) override {
    if (!name.ToString().starts_with(cold_)) return target_.Get(name);
    return MakeStatus(StatusCode::kFailedPrecondition, "cold");
  }
  Status List(const std::string& folder, const std::string& after, const Visit& visit) override {
    ++listings;
    return target_.List(folder, after, visit);
  }

  int listings = 0;

 private:
  Target& target_;
  const std::string cold_;
};

TEST_F(RestoreTest, CoverageListsAChainTwiceHoweverManyBasesItHas) {
  for (Micros time = 500; time < 520; ++time) {
    learner_.PutAndSeal(time);
    learner_.Base();
  }
  WatchedTarget watched(target, "none");
  EXPECT_EQ(ReadCoverage(watched, Histories()[0])->stretches.size(), 1U);
  EXPECT_EQ(watched.listings, 2);
}

TEST_F(RestoreTest, UsesAnotherCopyOfWhatCannotBeRead) {
  TestLearner other(*this, "l2");
  WriteFour(other);
  for (const char* const cold : {"part/l1", "log/l1", "part/l2", "log/l2", "base/l2"}) {
    WatchedTarget watched(target, cold);
    const Workspace through{watched, workspace.storage, workspace.directory};
    const History history = ReadHistories(watched).value().at(0);
    EXPECT_EQ(Restore(through, history, {}).value().replay->mark().revision, 5) << cold;
  }
  WatchedTarget watched(target, "part/");
  const Workspace through{watched, workspace.storage, workspace.directory};
  EXPECT_EQ(MessageOf(Restore(through, Histories()[0], {}).status()), "cold");
  Verification found;
  EXPECT_EQ(MessageOf(Verify(through, Histories()[0].chains[0], found)), "cold");
  EXPECT_TRUE(found.damage.empty());
}

TEST_F(RestoreTest, EndsAStretchNoEarlierThanItBegins) {
  learner_.Put(500);
  learner_.BeginChain();
  const Name base = learner_.Base();
  learner_.Seal(450);
  EXPECT_EQ(ReadCoverage(target, Histories()[0])->stretches.back().last, base);
}

TEST(Period, NeverEndsBeforeItBegins) {
  using Period = std::pair<Micros, Micros>;
  const Name unstamped{.kind = Kind::kBase, .through = 500, .revision = 5, .time = 500};
  EXPECT_EQ(PeriodOf(unstamped, {.through = 700, .revision = 6, .time = 600}), Period(500, 600));
  EXPECT_EQ(PeriodOf(unstamped, {.through = 400, .revision = 5, .time = 400}), Period(400, 400));
  EXPECT_EQ(PeriodOf(unstamped, {.through = 700, .revision = 6, .time = 100}), Period(500, 700));
  EXPECT_EQ(PeriodOf(unstamped, {.through = 300, .revision = 6}), Period(300, 300));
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
