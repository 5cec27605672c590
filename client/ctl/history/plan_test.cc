#include "client/ctl/history/plan.h"

#include <gtest/gtest.h>

#include <vector>

#include "client/ctl/history/etcd_bugs.h"

namespace coppice::ctl {
namespace {

TEST(RepairPlan, AKeyIsWrittenOnlyIfUnchangedAndDifferent) {
  using State = KeyRepair::State;
  mvccpb::KeyValue now;
  now.set_value("new");
  now.set_mod_revision(7);
  EXPECT_EQ(JudgeRepair({.key = "k"}, "old", nullptr), State::kPending);
  EXPECT_EQ(JudgeRepair({.key = "k"}, "old", &now), State::kChanged);
  EXPECT_EQ(JudgeRepair({.key = "k"}, "new", &now), State::kUnneeded);
  EXPECT_EQ(JudgeRepair({.key = "k", .expected = 7, .lease = 1}, "new", &now), State::kPending);
  EXPECT_EQ(JudgeRepair({.key = "k", .expected = 7}, "old", nullptr), State::kChanged);
  EXPECT_EQ(JudgeRepair({.key = "k", .expected = 7, .remove = true}, "", nullptr),
            State::kUnneeded);
  now.clear_value();
  EXPECT_EQ(JudgeRepair({.key = "k", .expected = 7, .remove = true}, "", &now), State::kPending);
}

TEST(RepairPlan, ALeasedKeyIsWrittenOnRequestAndALockNever) {
  using State = KeyRepair::State;
  const LeasePolicy all{.include_leased = true, .without_lease = true};
  mvccpb::KeyValue now;
  now.set_mod_revision(7);
  now.set_lease(0xab);
  KeyRepair repair{.key = "job/1ab", .expected = 7, .remove = true};
  EXPECT_EQ(JudgeRepair(repair, "", &now), State::kLeased);
  EXPECT_EQ(JudgeRepair(repair, "", &now, all), State::kPending);
  repair.key = "job/ab";
  EXPECT_EQ(JudgeRepair(repair, "", &now, all), State::kLock);
  EXPECT_EQ(JudgeRepair({.key = "job/ab", .was_lock = true}, "", nullptr, all), State::kLock);
  EXPECT_FALSE(IsLockKey("job/0", 0));
}

TEST(RepairPlan, ABatchCountsPendingRepairsAndHoldsAtLeastOne) {
  std::vector<KeyRepair> repairs(5, {.key = "k", .value = {0, 1000}});
  repairs[0].state = KeyRepair::State::kChanged;
  EXPECT_EQ(NextBatch(repairs, {4, 10'000}).size(), 5U);
  EXPECT_EQ(NextBatch(repairs, {3, 10'000}).size(), 4U);
  EXPECT_EQ(NextBatch(repairs, {4, 2500}).size(), 3U);
  EXPECT_EQ(NextBatch(repairs, {0, 0}).size(), 2U);
}

TEST(RepairPlan, TheSizeEstimateIsAnUpperBound) {
  const KeyRepair repair{std::string(3U << 20, 'k'), INT64_MAX, {0, 3U << 20}, -1};
  etcdserverpb::TxnRequest txn;
  AddRepair(repair, std::string(repair.value.bytes, 'v'), txn);
  EXPECT_LE(txn.ByteSizeLong(), repair.request_bytes());
}

TEST(RepairPlan, RevisionsArePositiveAndInOrder) {
  Revision first = 0;
  Revision last = 0;
  EXPECT_TRUE(ParseRevisions("7", first, last) && first == 7 && last == 7);
  EXPECT_TRUE(ParseRevisions("7..9", first, last) && first == 7 && last == 9);
  for (const char* bad :
       {"", "0", "-1", "9..7", "7..", "..7", "7...9", "7x", "99999999999999999999"}) {
    EXPECT_FALSE(ParseRevisions(bad, first, last)) << bad;
  }
}

TEST(EtcdBugs, OnlyOldReleasesHaveThem) {
  EXPECT_TRUE(EtcdBugs::Of("3.5.0-rc.1").fragile_read_txn);
  EXPECT_TRUE(EtcdBugs::Of("3.5.6").fragile_read_txn);
  EXPECT_FALSE(EtcdBugs::Of("3.5.7").fragile_read_txn);
  EXPECT_TRUE(EtcdBugs::Of("3.4.23").early_progress);
  EXPECT_FALSE(EtcdBugs::Of("3.5.13").early_progress);
  EXPECT_FALSE(EtcdBugs::Of("3.6.0").early_progress);
}

TEST(Spool, ReturnsValuesFromMemoryAndFromItsFile) {
  Spool spool(5);
  const std::vector<std::string> values = {"", "abc", "", "defg", "h", ""};
  std::vector<Spool::Place> places;
  for (const std::string& value : values) ASSERT_FALSE(spool.Add(value, places.emplace_back()));
  std::string value;
  for (std::size_t i = 0; i < values.size(); ++i) {
    ASSERT_FALSE(spool.Read(places[i], value));
    EXPECT_EQ(value, values[i]);
  }
}

}  // namespace
}  // namespace coppice::ctl
