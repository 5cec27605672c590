#include "common/api/watch/watch_session.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "common/api/testing/watch_session_fixture.h"

namespace coppice::api {
namespace {

using testing::ElementsAre;
using testing::IsEmpty;
using testing::SizeIs;

TEST_F(WatchSessionTest, CreatedTellsTheRevisionBeforeItsStart) {
  Start();
  Create({});
  EXPECT_THAT(out_.Take(), ElementsAre(Response{.header = 10, .id = 0, .created = true}));
  source_.Emit(0, 11, {"e"});
  EXPECT_THAT(out_.Take(), ElementsAre(Response{.header = 11, .id = 0, .events = 1}));
}

TEST_F(WatchSessionTest, IdsAreCountedUpOrChosenAndNeverTwice) {
  Start();
  Create({});
  Create({.id = 1});
  Create({});
  Create({.id = 1});
  EXPECT_THAT(out_.Take(),
              ElementsAre(Response{.header = 10, .id = 0, .created = true},
                          Response{.header = 10, .id = 1, .created = true},
                          Response{.header = 10, .id = 2, .created = true},
                          Response{.header = 10,
                                   .id = -1,
                                   .created = true,
                                   .canceled = true,
                                   .reason = "mvcc: duplicate watch ID provided on the "
                                             "WatchStream"}));
}

TEST_F(WatchSessionTest, RefusedCreatesAreCreatedAndCanceledWithIdMinusOne) {
  Start();
  Create({.key = "b", .range_end = "a"});
  Create({.start = -1});
  session_->OnMessage(0, CreateMessage({}));
  session_->OnAdmitted(0, session_->TakeAdmissions()[0].ticket,
                       MakeStatus(StatusCode::kPermissionDenied, "etcdserver: permission denied"),
                       0);
  const auto refused = [](std::string reason) {
    return Response{
        .header = 10, .id = -1, .created = true, .canceled = true, .reason = std::move(reason)};
  };
  EXPECT_THAT(out_.Take(),
              ElementsAre(refused("mvcc: watcher range is empty"),
                          refused("etcdserver: mvcc: required revision has been compacted"),
                          refused("etcdserver: permission denied")));
  EXPECT_FALSE(session_->finish().has_value());
}

TEST_F(WatchSessionTest, TemporaryRefusalEndsTheStreamSoThatClientsRetry) {
  Start();
  session_->OnMessage(0, CreateMessage({}));
  session_->OnAdmitted(0, session_->TakeAdmissions()[0].ticket,
                       MakeStatus(StatusCode::kUnavailable, "etcdserver: no leader"), 0);
  ASSERT_TRUE(session_->finish().has_value());
  EXPECT_EQ(MessageOf(*session_->finish()), "etcdserver: no leader");
}

TEST_F(WatchSessionTest, AnOverloadedNodeEndsAStreamWithTheCodeThatClientsRetry) {
  Start();
  session_->OnMessage(0, CreateMessage({}));
  session_->OnAdmitted(0, session_->TakeAdmissions()[0].ticket,
                       MakeStatus(StatusCode::kResourceExhausted, "busy"), 0);
  EXPECT_EQ(session_->finish(), MakeStatus(StatusCode::kUnavailable, "busy"));
}

TEST_F(WatchSessionTest, BesideAnOpenWatchAFailedAdmissionIsRepeatedAfterAPause) {
  Start();
  Create({});
  out_.Take();
  session_->OnMessage(0, CreateMessage({}));
  const std::uint64_t ticket = session_->TakeAdmissions().at(0).ticket;
  for (const StatusCode code : {StatusCode::kUnavailable, StatusCode::kResourceExhausted}) {
    session_->OnAdmitted(now_, ticket, MakeStatus(code, "not now"), 0);
    session_->Poll(now_);
    EXPECT_THAT(session_->TakeAdmissions(), IsEmpty());
    session_->Poll(now_ = session_->NextDeadline());
    ASSERT_THAT(session_->TakeAdmissions(), SizeIs(1));
  }
  source_.Emit(0, 11, {"e"});
  source_.revision_ = 11;
  session_->OnAdmitted(now_, ticket, OkStatus(), 11);
  EXPECT_THAT(out_.Take(), ElementsAre(Response{.header = 11, .id = 0, .events = 1},
                                       Response{.header = 11, .id = 1, .created = true}));
  EXPECT_FALSE(session_->finish().has_value());
  EXPECT_EQ(session_->NextDeadline(), kNever);
}

TEST_F(WatchSessionTest, AWatchWaitsForItsSourceForAsLongAsAnotherIsOpen) {
  Start();
  Create({});
  source_.hold = true;
  Create({});
  for (int i = 0; i < 3; ++i) session_->Poll(session_->NextDeadline());
  EXPECT_FALSE(session_->finish().has_value());
  source_.Cancel(0, 9, "gone");
  session_->Poll(session_->NextDeadline());
  EXPECT_EQ(session_->finish(),
            MakeStatus(StatusCode::kUnavailable, "etcdserver: request timed out"));
}

TEST_F(WatchSessionTest, ALaterCreateBehindAPostponedOneEndsTheStream) {
  Start();
  Create({});
  source_.hold = true;
  Create({});
  Create({});
  const Time later = session_->NextDeadline();
  session_->Poll(later);
  EXPECT_FALSE(session_->finish().has_value()) << "those two came together";
  session_->OnMessage(later, CreateMessage({.id = 7}));
  EXPECT_FALSE(session_->finish().has_value()) << "its client pairs the responses by ID";
  session_->OnMessage(later, CreateMessage({}));
  EXPECT_EQ(session_->finish(),
            MakeStatus(StatusCode::kUnavailable, "etcdserver: request timed out"));
}

TEST_F(WatchSessionTest, AnUndeliverableRevisionLooksCompactedOnlyToTheClient) {
  Start();
  Create({});
  out_.Take();
  source_.CancelUndeliverable(0, 11, "large");
  EXPECT_THAT(out_.Take(),
              ElementsAre(Response{
                  .header = 10, .id = 0, .canceled = true, .compact = 12, .reason = "large"}));
  EXPECT_EQ(header_.marks().compaction.get(), 0);
  EXPECT_FALSE(session_->finish().has_value());
}

TEST_F(WatchSessionTest, AWatchThatItsSourceGivesUpEndsTheStreamBeforeAnyProgress) {
  Start();
  Create({});
  Create({});
  Send(kProgressMessage);
  out_ = {};
  source_.Cancel(0, 0, "no backend takes it");
  EXPECT_TRUE(out_.want_poll);
  session_->Poll(0);
  EXPECT_THAT(out_.Take(), IsEmpty());
  EXPECT_EQ(session_->finish(), MakeStatus(StatusCode::kUnavailable, "no backend takes it"));
}

TEST_F(WatchSessionTest, MalformedRequestEndsTheStreamAndAnUnknownOneDoesNot) {
  Start();
  Send("");
  Send(std::string("\x22\x00", 2));
  EXPECT_FALSE(session_->finish().has_value());
  Send("\x0a\x05x");
  EXPECT_TRUE(session_->finish().has_value());
}

TEST_F(WatchSessionTest, SpecCarriesWhatTheRequestAskedFor) {
  Start({.min_revision = 5});
  Create({.key = "",
          .range_end = std::string(1, '\0'),
          .start = 3,
          .prev_kv = true,
          .filters = {0, 1}});
  const mvcc::WatchSpec& spec = source_.ById(0).spec;
  EXPECT_TRUE(spec.range.unbounded);
  EXPECT_EQ(spec.range.begin, std::string(1, '\0'));
  EXPECT_TRUE(spec.prev_kv);
  EXPECT_TRUE(spec.filters.no_put);
  EXPECT_TRUE(spec.filters.no_delete);
  EXPECT_EQ(spec.start, 3);
  EXPECT_EQ(spec.min_revision, 5);
}

TEST_F(WatchSessionTest, CreatedComeInTheOrderOfRequests) {
  Start();
  session_->OnMessage(0, CreateMessage({.id = 5}));
  session_->OnMessage(0, CreateMessage({.id = 6}));
  session_->OnMessage(0, CancelMessage(5));
  const auto admissions = session_->TakeAdmissions();
  ASSERT_THAT(admissions, SizeIs(2));
  session_->OnAdmitted(0, admissions[1].ticket, OkStatus(), 12);
  EXPECT_THAT(out_.Take(), IsEmpty());
  session_->OnAdmitted(0, admissions[0].ticket, OkStatus(), 0);
  EXPECT_THAT(out_.Take(), ElementsAre(Response{.header = 10, .id = 5, .created = true}));
  source_.revision_ = 12;
  session_->Poll(0);
  EXPECT_THAT(out_.Take(), ElementsAre(Response{.header = 12, .id = 6, .created = true},
                                       Response{.header = 12, .id = 5, .canceled = true}));
}

TEST_F(WatchSessionTest, CancelAnswersOnceAndFreesTheId) {
  Start();
  Create({.id = 4});
  Send(CancelMessage(4));
  Send(CancelMessage(4));
  Create({.id = 4});
  EXPECT_THAT(out_.Take(), ElementsAre(Response{.header = 10, .id = 4, .created = true},
                                       Response{.header = 10, .id = 4, .canceled = true},
                                       Response{.header = 10, .id = 4, .created = true}));
}

TEST_F(WatchSessionTest, CompactionCancelsWithItsRevision) {
  Start();
  Create({});
  out_.Take();
  source_.Cancel(0, 9, "gone");
  EXPECT_THAT(out_.Take(),
              ElementsAre(Response{
                  .header = 10, .id = 0, .canceled = true, .compact = 9, .reason = "gone"}));
  EXPECT_EQ(session_->watchers(), 0U);
}

// Clients resume at header.revision + 1.
TEST_F(WatchSessionTest, HeadersTellWhatTheirOwnWatchHasBeenSent) {
  Start();
  Create({});
  Create({.start = 2});
  source_.Emit(0, 15, {"e"});
  out_.Take();
  source_.Emit(1, 3, {"e"});
  EXPECT_THAT(out_.Take(), ElementsAre(Response{.header = 3, .id = 1, .events = 1}));
  source_.ById(1).complete = 0;
  Send(CancelMessage(1));
  EXPECT_THAT(out_.Take(), ElementsAre(Response{.header = 3, .id = 1, .canceled = true}));
}

TEST_F(WatchSessionTest, CanceledBeforeAnyEventTellsWhatIsBeforeItsStart) {
  Start();
  Create({.start = 5});
  Create({.start = 20});
  EXPECT_THAT(out_.Take(), ElementsAre(Response{.header = 10, .id = 0, .created = true},
                                       Response{.header = 10, .id = 1, .created = true}));
  source_.Cancel(0, 9, "gone");
  source_.Cancel(1, 25, "gone");
  EXPECT_THAT(
      out_.Take(),
      ElementsAre(
          Response{.header = 4, .id = 0, .canceled = true, .compact = 9, .reason = "gone"},
          Response{.header = 10, .id = 1, .canceled = true, .compact = 25, .reason = "gone"}));
}

TEST_F(WatchSessionTest, ANewWatchDoesNotStartBelowWhatItsStreamWasTold) {
  Start();
  Create({});
  source_.Emit(0, 15, {"e"});
  out_.Take();
  Create({});  // the source is at 10
  EXPECT_THAT(out_.Take(), IsEmpty()) << "created with start 0 waits for 15";
  source_.revision_ = 16;
  session_->Poll(0);
  EXPECT_THAT(out_.Take(), ElementsAre(Response{.header = 16, .id = 1, .created = true}));
}

TEST_F(WatchSessionTest, StreamProgressWaitsForTheSlowestWatcher) {
  Start();
  Send(kProgressMessage);
  session_->Poll(0);
  EXPECT_THAT(out_.Take(), IsEmpty()) << "as etcd: nobody to speak for";
  Create({});
  Create({});
  out_.Take();
  source_.ById(0).complete = 12;
  source_.ById(1).complete = 0;
  Send(kProgressMessage);
  session_->Poll(0);
  EXPECT_THAT(out_.Take(), IsEmpty());
  source_.Emit(0, 12, {"e"});
  out_.Take();
  source_.ById(1).complete = 11;
  session_->Poll(0);
  EXPECT_THAT(out_.Take(), IsEmpty()) << "the stream has seen 12 already";
  source_.ById(1).complete = 13;
  EXPECT_TRUE(out_.want_poll);
  session_->Poll(0);
  session_->Poll(0);
  EXPECT_THAT(out_.Take(), ElementsAre(Response{.header = 12, .id = -1}));
}

TEST_F(WatchSessionTest, ProgressNotifyIsSkippedOnceAfterEvents) {
  Start({.progress_interval = 1000});
  EXPECT_EQ(session_->NextDeadline(), kNever);
  Create({.notify = true});
  Create({});
  out_.Take();
  source_.Emit(0, 11, {"e"});
  out_.Take();
  source_.revision_ = 11;
  now_ = session_->NextDeadline();
  EXPECT_GE(now_, 1000);
  EXPECT_LE(now_, 1100);
  session_->Poll(now_ - 1);
  session_->Poll(now_);
  EXPECT_THAT(out_.Take(), IsEmpty());
  now_ = session_->NextDeadline();
  session_->Poll(now_);
  session_->Poll(now_);
  EXPECT_THAT(out_.Take(), ElementsAre(Response{.header = 11, .id = 0}));
}

TEST_F(WatchSessionTest, FragmentSplitsAtEventsAndOnlyIfAsked) {
  Start({.response_bytes_max = 100});
  Create({.fragment = true});
  Create({});
  out_.Take();
  out_.sizes.clear();
  const std::string event(30, 'e');
  source_.Emit(0, 11, {event, event, event, event, event});
  EXPECT_THAT(out_.Take(),
              ElementsAre(Response{.header = 10, .id = 0, .fragment = true, .events = 2},
                          Response{.header = 10, .id = 0, .fragment = true, .events = 2},
                          Response{.header = 11, .id = 0, .events = 1}));
  for (const std::size_t size : out_.sizes) EXPECT_LT(size, 100U);
  source_.Emit(0, 12, {std::string(300, 'e'), event});
  EXPECT_THAT(out_.Take(),
              ElementsAre(Response{.header = 11, .id = 0, .fragment = true, .events = 1},
                          Response{.header = 12, .id = 0, .events = 1}));
  source_.Emit(1, 13, {event, event, event, event, event});
  EXPECT_THAT(out_.Take(), ElementsAre(Response{.header = 13, .id = 1, .events = 5}));
}

// It goes out as the client takes it; whatever else is to be said waits for its end.
TEST_F(WatchSessionTest, ALargeRevisionIsSentInParts) {
  for (const bool fragment : {false, true}) {
    Start({.response_bytes_max = 100'000, .unsent_bytes_max = 200'000});
    Create({.fragment = fragment});
    Create({});
    out_ = {};
    const std::string event(90'000, 'e');
    source_.Emit(0, 11, std::vector<std::string>(10, event));
    mvcc::WatchSink& sink = *source_.ById(0).watcher->sink;
    source_.Cancel(1, 9, "gone");
    std::vector<Response> responses;
    for (int drains = 0; !sink.writable; ++drains) {
      ASSERT_LT(drains, 10);
      EXPECT_LT(out_.unsent, 400'000U);
      for (const Response& response : out_.Take()) responses.push_back(response);
      out_.unsent = 0;
      session_->OnDrained(5);
    }
    for (const Response& response : out_.Take()) responses.push_back(response);
    ASSERT_THAT(responses, SizeIs(fragment ? 11 : 2));
    EXPECT_EQ(responses.back(),
              (Response{.header = 10, .id = 1, .canceled = true, .compact = 9, .reason = "gone"}));
    int events = 0;
    for (const Response& response : responses) events += response.events;
    EXPECT_EQ(events, 10);
  }
}

TEST_F(WatchSessionTest, UnsentBytesStopTheSourceUntilDrained) {
  Start({.unsent_bytes_max = 50});
  Create({});
  mvcc::WatchSink& sink = *source_.ById(0).watcher->sink;
  EXPECT_TRUE(sink.writable);
  out_.unsent = 50;
  source_.Emit(0, 11, {"e"});
  EXPECT_FALSE(sink.writable);
  session_->OnDrained(5);
  EXPECT_TRUE(sink.writable);
  EXPECT_EQ(source_.drained, 1);
}

TEST_F(WatchSessionTest, AnswersWaitUntilTheClientReads) {
  Start({.unsent_bytes_max = 50, .requests_max = 4});
  Create({});
  out_.unsent = 50;
  source_.Emit(0, 11, {"e"});
  out_.Take();
  Create({.id = 7});
  Create({.key = "b", .range_end = "a"});
  Send(CancelMessage(7));
  Send(kProgressMessage);
  session_->Poll(0);
  EXPECT_THAT(out_.Take(), IsEmpty());
  source_.revision_ = 11;
  out_.unsent = 0;
  session_->OnDrained(5);
  session_->Poll(5);
  EXPECT_THAT(out_.Take(), ElementsAre(Response{.header = 11, .id = 7, .created = true},
                                       Response{.header = 11,
                                                .id = -1,
                                                .created = true,
                                                .canceled = true,
                                                .reason = "mvcc: watcher range is empty"},
                                       Response{.header = 11, .id = 7, .canceled = true},
                                       Response{.header = 11, .id = -1}));
  EXPECT_FALSE(session_->finish().has_value());
}

TEST_F(WatchSessionTest, AClientThatAsksAndDoesNotReadIsEnded) {
  Start({.unsent_bytes_max = 50, .requests_max = 4});
  Create({});
  out_.unsent = 50;
  source_.Emit(0, 11, {"e"});
  for (int i = 0; i < 4; ++i) Create({.key = "b", .range_end = "a"});
  EXPECT_FALSE(session_->finish().has_value());
  Create({.key = "b", .range_end = "a"});
  ASSERT_TRUE(session_->finish().has_value());
  EXPECT_EQ(session_->finish()->code(), StatusCode::kResourceExhausted);
}

TEST_F(WatchSessionTest, StreamProgressWaitsForAStartInTheFuture) {
  Start();
  Create({});
  Create({.start = 14});
  out_.Take();
  Send(kProgressMessage);
  source_.revision_ = 12;
  session_->Poll(0);
  EXPECT_THAT(out_.Take(), IsEmpty());
  Send(CancelMessage(1));
  session_->Poll(0);
  EXPECT_THAT(out_.Take(), ElementsAre(Response{.header = 12, .id = 1, .canceled = true},
                                       Response{.header = 12, .id = -1}));
}

TEST_F(WatchSessionTest, RevisionsOfOneTurnShareAResponse) {
  Start();
  Create({});
  Create({});
  out_.Take();
  source_.more_follows = true;
  source_.Emit(0, 11, {"e"});
  source_.Emit(0, 12, {"e", "e"});
  EXPECT_TRUE(out_.responses.empty());
  EXPECT_TRUE(out_.want_poll);
  source_.Emit(1, 12, {"e"});
  source_.more_follows = false;
  source_.Emit(1, 13, {"e"});
  session_->Poll(now_);
  EXPECT_THAT(out_.Take(), ElementsAre(Response{.header = 12, .id = 0, .events = 3},
                                       Response{.header = 13, .id = 1, .events = 2}));
}

TEST_F(WatchSessionTest, SharedResponsesAreBoundedAndComeBeforeWhatFollows) {
  Start({.unsent_bytes_max = 100});
  Create({});
  out_.Take();
  source_.more_follows = true;
  for (const Revision revision : {11, 12, 13}) {
    source_.Emit(0, revision, {std::string(40, 'e')});
  }
  Send(CancelMessage(0));
  EXPECT_THAT(out_.Take(), ElementsAre(Response{.header = 12, .id = 0, .events = 2},
                                       Response{.header = 13, .id = 0, .events = 1},
                                       Response{.header = 13, .id = 0, .canceled = true}));
}

}  // namespace
}  // namespace coppice::api
