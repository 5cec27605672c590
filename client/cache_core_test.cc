#include "client/cache_core.h"

#include <gtest/gtest.h>

#include "client/cache_backlog.h"
#include "client/cache_harness.h"
#include "client/session_revision.h"

namespace coppice::client {
namespace {

using CacheList = CacheHarness;
using CacheProof = CacheHarness;
using CacheFloor = CacheHarness;

TEST_F(CacheList, ReadsItsPagesAtTheWatchsStartAndThenAppliesTheHeldEvents) {
  Create(10);
  EXPECT_EQ(stream_.options.mode, ReadMode::kLinearizable);
  EXPECT_EQ(range_.request.revision(), 10);
  Deliver(11, {{"p/a", 11}});
  Answer(12, {{"p/a", 5}}, /*more=*/true);
  EXPECT_EQ(List(), "miss");
  AwaitRange();
  EXPECT_EQ(range_.request.key(), std::string("p/a\0", 4));
  EXPECT_EQ(range_.request.revision(), 10);
  Answer(13, {{"p/b", 6}});
  EXPECT_EQ(List(), "11: p/a@11 p/b@6");
  ASSERT_EQ(changes_.size(), 2U);
  EXPECT_TRUE(changes_[0].reloaded);
  EXPECT_EQ(changes_[1].revision, 11);
  EXPECT_EQ(Stats().lists, 1U);
}

TEST_F(CacheList, AtEtcdReadsTheNewestRevisionAndSkipsTheEventsInIt) {
  Create(8, /*history=*/"");
  EXPECT_EQ(range_.request.revision(), 0);
  Answer(10, {{"p/a", 10}}, /*more=*/true);
  AwaitRange();
  EXPECT_EQ(range_.request.revision(), 10);
  Answer(11);
  Deliver(11, {{"p/a", 9}, {"p/a", 10}, {"p/b", 11}});
  EXPECT_EQ(List(), "11: p/a@10 p/b@11");
  EXPECT_EQ(changes_.size(), 2U);
}

TEST_F(CacheList, IsAsOldAsItsWatch) {
  AwaitStream();
  now_ += 700;
  Load();
  EXPECT_EQ(Stats().age, 700);
}

TEST_F(CacheList, RepeatsAPageThatWasTooMuchWithHalfTheKeys) {
  Create(10);
  const std::int64_t limit = range_.request.limit();
  Refuse(StatusCode::kResourceExhausted);
  AwaitRange();
  EXPECT_EQ(range_.request.limit(), limit / 2);
}

TEST_F(CacheProof, CountsFromItsStartAndOnlyOnceTheWatchHasCaughtUp) {
  Load();
  const Time loaded = now_;
  AwaitRange();
  const Time begun = now_;
  EXPECT_TRUE(range_.request.count_only());
  EXPECT_EQ(range_.options.max_staleness, 200 * kMillisecond);
  EXPECT_EQ(range_.options.endpoint, stream_.options.endpoint);
  EXPECT_EQ(MinRevisionOf(range_.options.metadata), 10);
  now_ += 50;
  Answer(15);
  EXPECT_EQ(progress_requests_, 1);
  Deliver(14);
  EXPECT_EQ(Stats().age, now_ - loaded);
  Tick();
  EXPECT_EQ(progress_requests_, 2);
  Deliver(15);
  const Micros age = now_ - begun + 200 * kMillisecond;
  EXPECT_EQ(List(age), "15: p/a@5");
  EXPECT_EQ(List(age - 1), "miss");
}

TEST_F(CacheProof, RepeatsAProgressRequestMoreRarelyAtASlowServer) {
  Load();
  AwaitRange();
  now_ += 400 * kMillisecond;
  Answer(15);
  EXPECT_EQ(core_->NextDeadline() - now_, 800 * kMillisecond);
}

TEST_F(CacheProof, KeepsAQuietCacheWithinItsAgeWithoutProgress) {
  Load();
  for (int i = 0; i < 50; ++i) {
    AwaitRange();
    EXPECT_LE(Stats().age, 800 * kMillisecond);
    Answer(10);
  }
  EXPECT_EQ(progress_requests_, 0);
}

TEST_F(CacheProof, IsNotGivenByProgressOrEvents) {
  Load();
  now_ += 2 * kSecond;
  Deliver(20);
  Deliver(21, {{"p/b", 21}});
  EXPECT_EQ(List(kSecond), "miss");
  EXPECT_EQ(List(), "21: p/a@5 p/b@21");
}

TEST_F(CacheProof, IgnoresTheHeaderOfEvents) {
  Load();
  Answer(20);
  Deliver(20, {{"p/b", 12}});
  EXPECT_EQ(List(), "12: p/a@5 p/b@12");
  EXPECT_GE(Stats().age, 500 * kMillisecond);
}

TEST_F(CacheProof, AnEventThatProgressHasOvertakenIsNotLost) {
  Load("");
  Deliver(20);
  Deliver(20, {{"p/b", 19}});
  EXPECT_EQ(List(), "20: p/a@5 p/b@19");
}

TEST_F(CacheProof, EachRevisionIsOneChange) {
  Load();
  Deliver(12, {{"p/a", 11}, {"p/b", 11}, {"p/a", 12}});
  ASSERT_EQ(changes_.size(), 2U);
  EXPECT_EQ(changes_[0].events.size(), 2U);
  EXPECT_EQ(changes_[1].revision, 12);
}

TEST_F(CacheFloor, StopsReadsAndRequestsProgressAtOnce) {
  Load();
  Step(RaiseFloor{10, true});
  EXPECT_EQ(progress_requests_, 0);
  Step(RaiseFloor{12, true});
  Step(RaiseFloor{13, true});
  EXPECT_EQ(progress_requests_, 1);
  Deliver(12);
  EXPECT_EQ(List(), "miss");
  EXPECT_EQ(progress_requests_, 2);
  Deliver(13);
  EXPECT_EQ(List(), "13: p/a@5");
}

TEST_F(CacheFloor, ReadsWaitForItOncePerStall) {
  Load();
  Step(RaiseFloor{12, true});
  const etcdserverpb::RangeRequest request;
  const Metadata none;
  const Time deadline = core_->CatchUpDeadline(now_, {request, kNever, none, 12});
  EXPECT_EQ(deadline, now_ + 10 * kMillisecond);
  Tick();
  Step(RaiseFloor{13, true});
  EXPECT_EQ(core_->CatchUpDeadline(now_, {request, kNever, none, 13}), deadline);
  EXPECT_EQ(core_->CatchUpDeadline(now_, {request, /*bound=*/1, none, 13}), 0);
}

TEST_F(CacheFloor, AWriteWithoutAStreamMayBeAnotherHistorys) {
  Load();
  Break();
  Step(RaiseFloor{2, true});
  EXPECT_EQ(List(), "miss");
  Create(10);
  EXPECT_EQ(List(), "10: p/a@5");
}

TEST_F(CacheFloor, AnExplicitMinimumRevisionCounts) {
  Load();
  EXPECT_EQ(List(kNever, {{"coppice-min-revision", "c0/10"}}), "10: p/a@5");
  for (const char* minimum : {"11", "c1/10", "ten"}) {
    EXPECT_EQ(List(kNever, {{"coppice-min-revision", minimum}}), "miss") << minimum;
  }
}

TEST(CacheBacklog, BecomesOneReloadBeyondItsLimit) {
  CacheBacklog backlog(2 * sizeof(CacheChange));
  for (const Revision revision : {1, 2, 3, 4}) backlog.Push({.revision = revision});
  const CacheChange first = backlog.Pop();
  EXPECT_TRUE(first.reloaded);
  EXPECT_EQ(first.revision, 3);
  EXPECT_FALSE(backlog.Pop().reloaded);
  EXPECT_TRUE(backlog.empty());
}

}  // namespace
}  // namespace coppice::client
