#include "voter/attach/snapshot.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <memory>
#include <string>

#include "common/mvcc/testing/harness.h"
#include "voter/attach/test_snapshot.h"

namespace coppice::attach {
namespace {

using ::testing::HasSubstr;

// Both sides have the revisions 2 and 3.
class CompareHistoryTest : public testing::Test {
 protected:
  CompareHistoryTest() {
    PutInBoth("a", "1");
    PutInBoth("b", "1");
  }
  void PutInBoth(const std::string& key, const std::string& value) {
    etcd_.Put(key, value);
    copy_.Put(key, value);
  }
  void CompactEtcd(Revision revision) {
    ASSERT_EQ(etcd_.Compact(revision), mvcc::Error::kNone);
    etcd_.CollectAll();
  }
  std::string Difference() {
    const auto snapshot = Snapshot::Open(std::make_shared<TestSnapshot>(etcd_.store())).value();
    const mvcc::ReadView& view = copy_.View();
    return snapshot->CompareHistory(copy_.store(), view.compact_revision, view.revision).value();
  }

  mvcc::testing::Harness etcd_{std::make_unique<mvcc::testing::MemoryPlace>()};
  mvcc::testing::Harness copy_{std::make_unique<mvcc::testing::MemoryPlace>()};
};

TEST_F(CompareHistoryTest, LaterChangesAndCompactionsAreNoDifference) {
  for (int i = 0; i < 5000; ++i) PutInBoth("c", std::to_string(i));  // more than one page
  etcd_.Delete(mvcc::testing::Key("b"));
  copy_.Delete(mvcc::testing::Key("b"));
  etcd_.Delete(mvcc::testing::Key("c"));
  const Revision newest = etcd_.Put("d", "1");
  EXPECT_EQ(Difference(), "");
  ASSERT_EQ(copy_.Compact(10), mvcc::Error::kNone);
  EXPECT_EQ(Difference(), "");
  for (const Revision revision : {Revision{5}, Revision{20}, newest - 2, newest}) {
    CompactEtcd(revision);
    EXPECT_EQ(Difference(), "") << revision;
  }
}

TEST_F(CompareHistoryTest, ALostKeyIsFoundBehindAnEqualLastRevision) {
  copy_.Put("lost", "x");
  etcd_.Put("real", "x");
  PutInBoth("heartbeat", "up");
  EXPECT_EQ(Difference(), "etcd's revision 4 has changed");
  CompactEtcd(5);
  EXPECT_THAT(Difference(), HasSubstr("as etcd wrote it at revision 4"));
}

TEST_F(CompareHistoryTest, EqualKeysDoNotHideAnotherHistory) {
  copy_.Put("a", "lost");
  etcd_.Put("a", "real");
  PutInBoth("a", "3");
  EXPECT_EQ(Difference(), "etcd's revision 4 has changed");
  CompactEtcd(4);
  EXPECT_NE(Difference(), "");
  CompactEtcd(5);
  EXPECT_EQ(Difference(), "");
}

TEST_F(CompareHistoryTest, ARowThatOnlyOneSideHasIsADifference) {
  copy_.Delete(mvcc::testing::All());
  etcd_.Delete(mvcc::testing::Key("a"));
  EXPECT_EQ(Difference(), "etcd's revision 4 has changed");
}

TEST_F(CompareHistoryTest, AKeyThatOnlyTheCopyHasIsADifference) {
  copy_.Put("lost", "x");
  etcd_.Put("heartbeat", "down");
  copy_.Delete(mvcc::testing::Key("a"));
  etcd_.Delete(mvcc::testing::Between("a", "i"));
  CompactEtcd(5);
  EXPECT_EQ(Difference(), "etcd has 0 keys at revision 5, and this cluster 2");
}

// The load that follows replaces the keys that have changed, and erases those that etcd lacks.
TEST_F(CompareHistoryTest, BeyondTheCopyACompactionLeavesTheUnchangedKeysToCompare) {
  copy_.Put("c", "lost");
  etcd_.Put("c", "real");
  CompactEtcd(etcd_.Put("a", "2"));
  EXPECT_THAT(Difference(), HasSubstr("as etcd wrote it at revision 4"));
  CompactEtcd(etcd_.Put("c", "2"));
  EXPECT_EQ(Difference(), "");
}

}  // namespace
}  // namespace coppice::attach
