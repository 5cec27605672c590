#include <gtest/gtest.h>

#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "common/mvcc/leases.h"
#include "common/mvcc/testing/harness.h"

namespace coppice::mvcc::testing {
namespace {

MirrorRow Written(std::string key, Revision revision, std::uint32_t sub = 0) {
  return {std::move(key), "v", revision, revision, sub, 1};
}

MirrorRow Deleted(std::string key, Revision revision, std::uint32_t sub = 0) {
  return {.key = std::move(key), .revision = revision, .sub = sub};
}

class AttachedTest : public ::testing::Test {
 protected:
  AttachedTest() {
    Stage({});
    EXPECT_EQ(store_.Apply(AttachOp{.state = {AttachMode::kFollowing}}).error, Error::kNone);
  }
  Error Mirror(std::vector<MirrorRow> rows, Revision compaction = 0) {
    return store_.Apply(MirrorOp{std::move(rows), compaction}).error;
  }
  void Stage(std::vector<MirrorRow> rows, std::vector<std::string> erase = {}) {
    const AttachOp op{{AttachMode::kLoading}, std::move(erase), std::move(rows)};
    EXPECT_EQ(store_.Apply(op).error, Error::kNone);
  }
  void EndLoad(Revision revision, Revision compaction) {
    std::vector<Command> end;
    end.emplace_back(
        AttachOp{.state = {.mode = AttachMode::kFollowing, .staged_compaction = compaction},
                 .revision = revision});
    EXPECT_EQ(store_.Apply(std::move(end)).loaded, revision);
  }
  std::string Keys(Revision revision = 0) {
    std::string keys;
    for (const Kv& kv : store_.Read({.range = All(), .revision = revision})) keys += kv.key;
    return keys;
  }

  Harness store_{std::make_unique<MemoryPlace>()};
};

TEST_F(AttachedTest, MirroredRevisionsHashLikeTheWritesThatMadeThem) {
  Harness etcd(std::make_unique<MemoryPlace>());
  etcd.Put("a", "v");
  etcd.Put("b", "v");
  etcd.Delete(All());
  etcd.Put("c", "v");
  ASSERT_EQ(Mirror({Written("a", 2), Written("b", 3), Deleted("a", 4), Deleted("b", 4, 1)}),
            Error::kNone);
  ASSERT_EQ(Mirror({Written("c", 5)}), Error::kNone);
  HistoryHash ours;
  HistoryHash theirs;
  store_.store().HashKv({}, nullptr, ours);
  etcd.store().HashKv({}, nullptr, theirs);
  EXPECT_EQ(ours.hash, theirs.hash);
  EXPECT_EQ(store_.History(2).size(), 4U);
}

TEST_F(AttachedTest, RowsWithAGapChangeNothing) {
  EXPECT_EQ(Mirror({Written("a", 3)}), Error::kAttached);
  EXPECT_EQ(Mirror({Written("a", 2), Written("b", 4)}), Error::kAttached);
  EXPECT_EQ(Mirror({Written("a", 2), Written("b", 2, 2)}), Error::kAttached);
  EXPECT_EQ(Mirror({Written("a", 1, 1)}), Error::kAttached);
  EXPECT_EQ(store_.View().revision, 1);
}

TEST_F(AttachedTest, OnlyEtcdChangesKeysUntilTheCutoverWhichBringsTheLeases) {
  EXPECT_EQ(store_.Apply(MakePut("a", "v")).error, Error::kAttached);
  EXPECT_EQ(store_.Apply(LeaseGrantOp{7, 60}).error, Error::kAttached);
  MirrorRow leased = Written("a", 2);
  leased.lease = 7;
  store_.Apply(AlarmOp{true, NodeId(1), AlarmType::kNoSpace});
  ASSERT_EQ(Mirror({leased}), Error::kNone);
  store_.Apply(
      AttachOp{.state = {AttachMode::kOwn}, .leases = {{.id = 7, .ttl = 60, .granted = {}}}});
  EXPECT_EQ(Mirror({Written("b", 3)}), Error::kAttached);
  EXPECT_EQ(store_.Apply(AttachOp{.state = {AttachMode::kFollowing}}).error, Error::kAttached);
  EXPECT_EQ(store_.Apply(LeaseRevokeOp{7}).error, Error::kNone);
  EXPECT_EQ(Keys(), "");
}

TEST_F(AttachedTest, ALoadHidesDeletesThroughItsCompaction) {
  ASSERT_EQ(Mirror({Written("a", 2), Written("b", 3), Written("c", 4)}, 4), Error::kNone);
  EXPECT_LT(store_.store().LastChange(Key("x"), 2, 4), 2);
  Stage({Written("d", 10)});
  EndLoad(10, /*compaction=*/9);
  ASSERT_EQ(Mirror({Written("e", 11), Written("f", 12)}, 12), Error::kNone);
  for (int start = 0; start < 2; ++start) {
    EXPECT_EQ(store_.store().LastChange(Key("x"), 5, 12), 9);
    EXPECT_LT(store_.store().LastChange(Key("x"), 10, 12), 10);
    ASSERT_TRUE(store_.store().upkeep().Flush().ok());
    store_.Reopen();
  }
}

TEST_F(AttachedTest, ALoadSurvivesARestartAndShowsAllAtOnce) {
  ASSERT_EQ(Mirror({Written("a", 2), Written("b", 3), Written("c", 4)}), Error::kNone);
  Stage({Written("d", 7), Written("e", 9)}, /*erase=*/{"a", "b"});
  EXPECT_EQ(store_.View().revision, 4);
  ASSERT_TRUE(store_.store().upkeep().Flush().ok());
  store_.Reopen();
  EXPECT_FALSE(IsReadable(store_.View().attachment));
  EXPECT_EQ(Mirror({Written("x", 5)}), Error::kAttached);
  Stage({Written("e", 9), Written("f", 9, 1), Written("a", 10)});
  EndLoad(10, /*compaction=*/9);
  EXPECT_EQ(Keys(9), "cdef");
  EXPECT_EQ(Keys(), "acdef");
  store_.Range(Get("a", 8), Error::kCompacted);
  EXPECT_EQ(store_.History(9).front()->events.size(), 2U);
  ASSERT_EQ(Mirror({Written("g", 11)}), Error::kNone);
  store_.CollectAll();
  store_.Reopen();
  EXPECT_EQ(Keys(), "acdefg");
}

TEST_F(AttachedTest, ACursorThatGoesOnDuringALoadSeesNoStagedRow) {
  ASSERT_EQ(Mirror({Written("a", 2), Written("c", 3)}), Error::kNone);
  const auto cursor = store_.store().NewCursor(0, {.range = All()});
  cursor->LetGo();
  Stage({Written("b", 4), Deleted("c", 5)});
  std::string kvs;
  while (cursor->Next(1, kvs)) {
  }
  ASSERT_EQ(ParseKvs(kvs).size(), 2U);
  EXPECT_EQ(ParseKvs(kvs).back().key, "c");
}

TEST(Attach, AStoreWithDataDoesNotAttach) {
  Harness store(std::make_unique<MemoryPlace>());
  store.Put("a", "v");
  EXPECT_EQ(store.Apply(AttachOp{.state = {AttachMode::kLoading}}).error, Error::kAttached);
  EXPECT_EQ(store.View().attachment, nullptr);
}

}  // namespace
}  // namespace coppice::mvcc::testing
