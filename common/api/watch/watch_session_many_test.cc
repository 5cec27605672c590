#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "common/api/testing/watch_session_fixture.h"

// What many watchers on one stream cost, counted in calls of the source, and how many there may be.
namespace coppice::api {
namespace {

using testing::ElementsAre;
using testing::IsEmpty;
using testing::SizeIs;

using WatchSessionMany = WatchSessionTest;

TEST_F(WatchSessionMany, ProgressRequestsOfATurnAreAnsweredTogetherWithoutAWalk) {
  Start();
  for (int i = 0; i < 1000; ++i) Create({});
  out_.Take();
  for (int i = 0; i < 1000; ++i) Send(kProgressMessage);
  session_->Poll(0);
  EXPECT_THAT(out_.Take(), ElementsAre(Response{.header = 10, .id = -1}));
  EXPECT_EQ(source_.asked_for_all, 1);
  EXPECT_EQ(source_.asked_for_one, 0);
}

TEST_F(WatchSessionMany, NotificationsOfManyWatchersAreSentSomeAtATime) {
  constexpr std::size_t kWatchers = 50;
  Start({.notified_max = 20, .progress_interval = 1000});
  for (std::size_t i = 0; i < kWatchers; ++i) Create({.notify = true});
  out_.Take();
  now_ = session_->NextDeadline();
  std::size_t notified = 0;
  int polls = 0;
  for (; session_->NextDeadline() <= now_; ++polls) {
    session_->Poll(now_);
    notified += out_.Take().size();
    EXPECT_LE(source_.asked_for_one, 20 * (polls + 1));
  }
  EXPECT_EQ(notified, kWatchers);
  EXPECT_EQ(polls, 3);
}

TEST_F(WatchSessionMany, AdmissionsAreAskedForSomeAtATime) {
  Start({.admissions_max = 2});
  for (int i = 0; i < 5; ++i) session_->OnMessage(0, CreateMessage({}));
  std::size_t answered = 0;
  for (auto admissions = session_->TakeAdmissions(); !admissions.empty();
       admissions = session_->TakeAdmissions()) {
    EXPECT_LE(admissions.size(), 2U);
    for (const auto& admission : admissions) {
      session_->OnAdmitted(0, admission.ticket, OkStatus(), 0);
    }
    answered += admissions.size();
  }
  EXPECT_EQ(answered, 5U);
  EXPECT_THAT(out_.Take(), SizeIs(5));
}

TEST_F(WatchSessionMany, ManyWatchersAreClosedSomeAtATimeAndGetNothingMore) {
  Start();
  for (int i = 0; i < 5; ++i) Create({});
  out_.Take();
  EXPECT_FALSE(session_->Close(2));
  EXPECT_THAT(source_.entries, SizeIs(3));
  source_.Emit(4, 11, {"e"});
  source_.Cancel(3, 9, "gone");
  EXPECT_THAT(out_.Take(), IsEmpty());
  EXPECT_TRUE(session_->Close(2));
  EXPECT_THAT(source_.entries, IsEmpty());
}

TEST_F(WatchSessionMany, BeyondItsBoundsAStreamGetsNoMoreWatchers) {
  Start({.watchers_max = 2});
  for (int i = 0; i < 3; ++i) Create({});
  const std::vector<Response> responses = out_.Take();
  ASSERT_THAT(responses, SizeIs(3));
  EXPECT_FALSE(responses[1].canceled);
  EXPECT_TRUE(responses[2].canceled);
  EXPECT_THAT(responses[2].reason, testing::HasSubstr("too many watches on one stream"));
  Send(CancelMessage(0));
  Create({});
  EXPECT_FALSE(out_.Take().back().canceled);
}

TEST_F(WatchSessionMany, AStreamWithoutMemoryForItsFirstWatchEndsAsUnavailable) {
  Budget held(SIZE_MAX);
  const Budget clients(SIZE_MAX);
  const mvcc::WatchMemory memory(held, clients, PlanMemory({.limit = 1U << 30}));
  const mvcc::WatchMemory::Charge others(&memory, 1U << 30);
  Start({.memory = &memory});
  Create({});
  EXPECT_THAT(out_.Take(), IsEmpty());
  EXPECT_EQ(session_->finish(), MakeStatus(StatusCode::kUnavailable, mvcc::kNoWatchMemory));
  Start({});  // the session must not outlive `memory`
}

TEST_F(WatchSessionMany, WhileMemoryIsShortOnlyAStreamWithFewWatchersGetsMore) {
  Budget held(SIZE_MAX);
  const Budget clients(SIZE_MAX);
  const mvcc::WatchMemory memory(held, clients, PlanMemory({.limit = 1U << 30}));
  const mvcc::WatchMemory::Charge others(&memory, memory.limit() - 1000);
  Start({.memory = &memory});
  for (std::size_t i = 0; i < mvcc::WatchMemory::kFewWatchers; ++i) Create({});
  EXPECT_FALSE(out_.Take().back().canceled);
  Create({});
  EXPECT_EQ(out_.Take().back().reason, mvcc::kNoWatchMemory);
  Send(CancelMessage(0));
  Create({});
  EXPECT_FALSE(out_.Take().back().canceled);
  Start({});  // the session must not outlive `memory`
}

}  // namespace
}  // namespace coppice::api
