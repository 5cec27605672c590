#include "learner/archive/audit.h"

#include <gtest/gtest.h>

#include "common/archive/targets/directory.h"
#include "common/io/testing/memory_disk.h"

namespace coppice::learner {
namespace {

class AuditTest : public testing::Test {
 protected:
  AuditTest() { audit_.Begin(chain_); }

  archive::Name Segment(std::uint64_t last) const {
    return {archive::Kind::kSegment, chain_, Index(last), 0, last};
  }
  archive::Name Base(std::uint64_t last) const {
    return {archive::Kind::kBase, chain_, Index(last), 0, /*parts*/ 18};
  }

  const std::string chain_ = archive::ChainName("l1", 1);
  Audit audit_;
};

TEST_F(AuditTest, LooksForANewBaseAtOnceAndThenPeriodically) {
  EXPECT_FALSE(audit_.Due(1).has_value());
  audit_.Based(Base(5));
  const Audit::Needs needs = audit_.Due(1).value_or(Audit::Needs());
  EXPECT_EQ(audit_.found_at(), kNever);
  audit_.Found(needs);
  EXPECT_EQ(audit_.found_at(), 1);
  EXPECT_FALSE(audit_.Due(Audit::kInterval).has_value());
  EXPECT_TRUE(audit_.Due(Audit::kInterval + 1).has_value());
}

TEST_F(AuditTest, LooksForEachSegmentAfterTheBaseOnceAndForTheLastAgain) {
  for (const std::uint64_t last : {5, 6, 7}) audit_.Shipped(Segment(last));
  audit_.Based(Base(5));
  const Audit::Needs needs = audit_.Due(0).value_or(Audit::Needs());
  EXPECT_EQ(needs.segments, std::vector({Segment(6), Segment(7)}));
  audit_.Shipped(Segment(8));
  audit_.Found(needs);
  EXPECT_EQ(audit_.Due(Audit::kInterval).value_or(Audit::Needs()).segments,
            std::vector({Segment(7), Segment(8)}));
}

TEST_F(AuditTest, AnObjectIsLostOnceTwoListingsLackItAndItIsStillNeeded) {
  audit_.Based(Base(5));
  EXPECT_FALSE(audit_.Missed(0, Base(5)));
  audit_.Found({Base(5), {}});
  EXPECT_FALSE(audit_.Missed(0, Base(5).Part(1)));
  EXPECT_TRUE(audit_.Missed(0, Base(5).Part(1)));
  audit_.Based(Base(9));
  EXPECT_FALSE(audit_.Missed(0, Base(5)) || audit_.Missed(0, Base(5)));
}

TEST_F(AuditTest, RotatesThroughTheLogSinceTheBaseHoweverFastItGrows) {
  std::uint64_t last = 5;
  audit_.Based(Base(last));
  std::vector<std::uint64_t> pages;  // the first segment of each
  for (Time now = 0; pages.size() < 5; now += Audit::kInterval) {
    for (int i = 0; i < 2500; ++i) audit_.Shipped(Segment(++last));
    const Audit::Needs needs = audit_.Due(now).value_or(Audit::Needs());
    EXPECT_LE(needs.page.size(), Audit::kPageSegments);
    pages.push_back(needs.page.empty() ? 0 : needs.page.front().number);
    audit_.Found(needs);
  }
  EXPECT_EQ(pages, (std::vector<std::uint64_t>{0, 1505, 505, 6, 9005}));
}

TEST_F(AuditTest, AnEarlierSegmentIsNeededUntilABaseCoversIt) {
  for (const std::uint64_t last : {6, 7, 8}) audit_.Listed(Segment(last));
  audit_.Based(Base(5));
  EXPECT_FALSE(audit_.Missed(0, Segment(7)));
  EXPECT_TRUE(audit_.Missed(0, Segment(7)));
  audit_.Based(Base(7));
  EXPECT_FALSE(audit_.Missed(0, Segment(7)) || audit_.Missed(0, Segment(7)));
  EXPECT_EQ(audit_.Due(0).value_or(Audit::Needs()).page, std::vector({Segment(8)}));
}

TEST_F(AuditTest, ARecheckAddsNoSegmentAndVouchesForNoLaterTime) {
  audit_.Based(Base(5));
  audit_.Shipped(Segment(6));
  ASSERT_TRUE(audit_.Due(1).has_value());
  EXPECT_FALSE(audit_.Missed(1, Segment(6)));
  audit_.Shipped(Segment(7));
  const Audit::Needs needs = audit_.Due(1 + Audit::kRecheck).value_or(Audit::Needs());
  EXPECT_EQ(needs.segments, std::vector({Segment(6)}));
  audit_.Found(needs);
  EXPECT_EQ(audit_.found_at(), 1);
}

TEST_F(AuditTest, HoldsABoundedNumberOfSegments) {
  for (std::uint64_t i = 1; i <= Audit::kSegmentsMax; ++i) ASSERT_TRUE(audit_.Shipped(Segment(i)));
  EXPECT_FALSE(audit_.Shipped(Segment(Audit::kSegmentsMax + 1)));
}

TEST_F(AuditTest, FindsAnyMissingObjectButOnlyByASuccessfulListing) {
  io::MemoryDisk disk;
  archive::DirectoryTarget target(disk, "a");
  const Audit::Needs needs{Base(5), {Segment(8), Segment(9)}, {Segment(6), Segment(7)}};
  EXPECT_FALSE(FindMissing(target, needs, [](const auto&) { return false; }).ok());
  EXPECT_TRUE(FindMissing(target, needs, [](const auto&) { return true; }).ok());
  ASSERT_TRUE(disk.CreateDirectories("a").ok());
  std::vector<archive::Name> names = {Base(5), Segment(6), Segment(7), Segment(8), Segment(9)};
  for (std::uint64_t i = 0; i < Base(5).number; ++i) names.push_back(Base(5).Part(i));
  for (const archive::Name& name : names) ASSERT_TRUE(target.Put(name, "x").ok());
  EXPECT_FALSE(FindMissing(target, needs, nullptr).value().has_value());
  for (const archive::Name& name : names) {
    ASSERT_TRUE(target.Delete(name).ok());
    EXPECT_EQ(FindMissing(target, needs, nullptr).value(), name);
    ASSERT_TRUE(target.Put(name, "x").ok());
  }
}

}  // namespace
}  // namespace coppice::learner
