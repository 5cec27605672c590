#include <gtest/gtest.h>

#include <functional>

#include "client/cache_harness.h"

namespace coppice::client {
namespace {

using CacheRecovery = CacheHarness;

TEST_F(CacheRecovery, ResumesElsewhereInTheSameHistory) {
  Load();
  Deliver(14);
  Break();
  EXPECT_EQ(List(), "14: p/a@5");
  Create(20);
  EXPECT_EQ(stream_.options.endpoint, 1U);
  EXPECT_EQ(WatchStart(), 15);
  EXPECT_EQ(List(), "14: p/a@5");
  Answer(20);
  Deliver(20, {{"p/b", 20}});
  EXPECT_EQ(Stats().lists, 1U);
  EXPECT_TRUE(Stats().error.ok());
}

TEST_F(CacheRecovery, TakesTheHistoryFromTheTrailersOfItsOwnStreamOnly) {
  Load("first");
  Break(StatusCode::kUnavailable, "second");
  AwaitStream();
  Break(StatusCode::kUnavailable, "foreign");
  Create(10, "second");
  EXPECT_TRUE(range_.request.count_only());
}

TEST_F(CacheRecovery, ListsAgainInAnotherHistory) {
  Load("old");
  Break();
  Create(30, "new");
  EXPECT_EQ(stream_.id, 0U);
  Create(30, "new");
  EXPECT_EQ(WatchStart(), 0);
  Answer(30, {{"p/b", 2}});
  EXPECT_EQ(List(), "30: p/b@2");
}

TEST_F(CacheRecovery, AnUnfinishedListNamesNoHistory) {
  Load("");
  Break();
  Create(30, "new");
  Break(StatusCode::kUnavailable, "new");
  AwaitStream();
  EXPECT_EQ(WatchStart(), 0);
}

TEST_F(CacheRecovery, ListsAgainAfterACompactionAndServesOldDataMeanwhile) {
  Load();
  CancelWatch("", /*compact_revision=*/20);
  Create(30);
  EXPECT_EQ(WatchStart(), 0);
  EXPECT_EQ(List(), "10: p/a@5");
  Answer(30);
  EXPECT_EQ(List(), "30:");
}

TEST_F(CacheRecovery, ALaggingEtcdMemberIsNoReplacedCluster) {
  Load("");
  Break();
  Create(7, "");
  EXPECT_EQ(List(), "10: p/a@5");
}

TEST_F(CacheRecovery, IsEmptiedWhenItsRightOrItsClusterEnds) {
  const std::vector<std::function<void()>> ends = {
      [&] {
        CancelWatch("rpc error: code = PermissionDenied desc = etcdserver: permission denied");
      },
      [&] { Refuse(StatusCode::kPermissionDenied); },
      [&] { Break(StatusCode::kInvalidArgument); },  // as a changed password
      [&] { Break(StatusCode::kFailedPrecondition); },
      [&] { Refuse(StatusCode::kOutOfRange); },
      [&] { Answer(9); },
      [&] {
        Break();
        Create(9, "new");
      },
      [&] {
        ++cluster_;
        Answer(10);
      }};
  for (std::size_t i = 0; i < ends.size(); ++i) {
    SCOPED_TRACE(i);
    Load();
    ASSERT_EQ(List(), "10: p/a@5");
    ends[i]();
    EXPECT_EQ(List(), "miss");
    EXPECT_EQ(core_->refused(), i < 3);
    EXPECT_FALSE(Stats().error.ok());
    ASSERT_EQ(changes_.size(), 1U);
    EXPECT_TRUE(changes_[0].reloaded);
  }
}

TEST_F(CacheRecovery, GivesUpAHungWatch) {
  Load();
  Answer(11);
  const Time hung = now_;
  const CacheCallId old = stream_.id;
  TickUntil([&] { return stream_.id > old; });
  EXPECT_LT(now_ - hung, 7 * kSecond);
  EXPECT_EQ(stream_.options.endpoint, 1U);
  Step(StreamReceived{old, At<etcdserverpb::WatchResponse>(11)});
  EXPECT_EQ(List(), "10: p/a@5");
}

TEST_F(CacheRecovery, KeepsItsStreamThroughAnElectionAndARateLimit) {
  Load();
  const CacheCallId first = stream_.id;
  Refuse(StatusCode::kUnavailable);
  for (int i = 0; i < 30; ++i) Refuse(StatusCode::kResourceExhausted);
  EXPECT_EQ(stream_.id, first);
}

TEST_F(CacheRecovery, IsEmptyBeyondItsLimitAndTriesAgainEverMoreRarely) {
  Reset({.prefix = "p/", .bytes_max = 2 * CacheContents::BytesOf(Kv("p/a", 1))});
  Load();
  Deliver(12, {{"p/a", 11}, {"p/b", 12}});
  EXPECT_EQ(List(), "12: p/a@11 p/b@12");
  Deliver(13, {{"p/c", 13}});
  for (int i = 0; i < 6; ++i) {
    EXPECT_EQ(List(), "miss");
    EXPECT_EQ(Stats().error.code(), StatusCode::kResourceExhausted);
    EXPECT_EQ(Stats().bytes, 0U);
    Create(13);
    Answer(13, {{"p/a", 11}, {"p/b", 12}, {"p/c", 13}}, /*more=*/i % 2 == 0);
  }
  EXPECT_GE(core_->NextDeadline() - now_, 30 * kSecond);
  Load();
  EXPECT_TRUE(Stats().error.ok());
  EXPECT_FALSE(core_->refused());
}

TEST_F(CacheRecovery, EventsThatWaitForAListCountAgainstTheLimit) {
  Reset({.prefix = "p/", .bytes_max = 2 * CacheContents::BytesOf(Kv("p/a", 1))});
  Create(10);
  Deliver(13, {{"p/a", 11}, {"p/a", 12}, {"p/a", 13}});
  EXPECT_TRUE(core_->refused());
}

}  // namespace
}  // namespace coppice::client
