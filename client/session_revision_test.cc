#include "client/session_revision.h"

#include <gtest/gtest.h>

namespace coppice::client {
namespace {

TEST(SessionRevision, KeepsTheHighest) {
  SessionRevision session;
  EXPECT_EQ(session.Token(), "");
  EXPECT_TRUE(session.Observe({0xabc, 7}));
  EXPECT_TRUE(session.Observe({0xabc, 3}));
  EXPECT_TRUE(session.Observe({0xabc, 0}));
  EXPECT_EQ(session.Token(), "abc/7");
}

TEST(SessionRevision, AnotherClustersRevisionIsNotTaken) {
  SessionRevision session;
  EXPECT_TRUE(session.Observe({1, 7}));
  EXPECT_FALSE(session.Observe({2, 9}));
  EXPECT_EQ(session.Token(), "1/7");
}

Status NamingAttached(const std::string& etcd, const std::string& own) {
  return MakeStatus(StatusCode::kFailedPrecondition,
                    "coppice-min-revision names another cluster's id: cluster " + etcd +
                        " is the attached etcd; continue the session with cluster " + own);
}

TEST(SessionRevision, ContinuesAtAClusterThatIsAttachedToItsOwn) {
  SessionRevision session;
  session.Observe({0xe7, 7});
  EXPECT_TRUE(session.ContinueAfter(NamingAttached("e7", "c1")));
  EXPECT_TRUE(session.ContinueAfter(NamingAttached("e7", "c1")));  // a call that was in flight
  EXPECT_EQ(session.Token(), "c1/7");
  EXPECT_TRUE(session.Observe({0xc1, 8}));
  EXPECT_TRUE(session.Observe({0xe7, 9}));
  EXPECT_EQ(session.Token(), "c1/9");
  const Metadata sent = MetadataFor({}, session);
  EXPECT_TRUE(CheckMinRevision(sent, {0xe7, 9}, session).ok());
  EXPECT_TRUE(IsBehindMinRevision(CheckMinRevision(sent, {0xe7, 8}, session)));
  EXPECT_EQ(CheckMinRevision(sent, {0xc2, 9}, session).code(), StatusCode::kFailedPrecondition);
}

// A cluster that was recovered from the attached one names the same etcd, and may lack writes.
TEST(SessionRevision, MovesOnlyOnceAndOnlyFromItsOwnCluster) {
  SessionRevision session;
  session.Observe({0xe7, 7});
  EXPECT_FALSE(session.ContinueAfter(NamingAttached("1e7", "c1")));
  EXPECT_FALSE(session.ContinueAfter(NamingAttached("e7", "")));
  EXPECT_FALSE(session.ContinueAfter(OkStatus()));
  EXPECT_TRUE(session.ContinueAfter(NamingAttached("e7", "c1")));
  EXPECT_FALSE(session.ContinueAfter(NamingAttached("e7", "c2")));
  EXPECT_FALSE(session.Observe({0xc2, 9}));
  EXPECT_EQ(session.Token(), "c1/7");
}

TEST(SessionRevision, WithoutAClusterIdTheRevisionStandsAlone) {
  SessionRevision session;
  EXPECT_TRUE(session.Observe({0, 7}));
  EXPECT_EQ(session.Token(), "7");
}

TEST(MetadataFor, SaysWhatTheOptionsAskFor) {
  SessionRevision session;
  session.Observe({0x2a, 5});
  CallOptions options;
  options.mode = ReadMode::kBounded;
  options.max_staleness = 250 * kMillisecond;
  EXPECT_EQ(MetadataFor(options, session), (Metadata{{"coppice-consistency", "bounded"},
                                                     {"coppice-max-staleness", "250000us"},
                                                     {"coppice-min-revision", "2a/5"}}));
  options.in_session = false;
  EXPECT_EQ(MetadataFor(options, session).size(), 2u);
}

TEST(MetadataFor, LinearizableIsSentSoThatItOverridesTheListenersDefault) {
  EXPECT_EQ(MetadataFor({.mode = ReadMode::kLinearizable}, {}),
            (Metadata{{"coppice-consistency", "linearizable"}}));
  EXPECT_EQ(MetadataFor({}, {}), Metadata());
}

TEST(MetadataFor, ALeasedReadStaysInTheSession) {
  SessionRevision session;
  session.Observe({0x2a, 5});
  session.Observe({0x2a, 3});  // The header of a leased read may lag.
  CallOptions options;
  options.mode = ReadMode::kLeased;
  EXPECT_EQ(MetadataFor(options, session),
            (Metadata{{"coppice-consistency", "leased"}, {"coppice-min-revision", "2a/5"}}));
}

TEST(MetadataFor, WhatIsGivenByNameWins) {
  SessionRevision session;
  session.Observe({0x2a, 5});
  CallOptions options;
  options.metadata = {{"coppice-min-revision", "9"}, {"token", "t"}};
  EXPECT_EQ(MetadataFor(options, session), options.metadata);
}

StatusCode CodeOfCheck(const std::string& min_revision, const ReplyHeader& header) {
  return CheckMinRevision({{"token", "t"}, {"coppice-min-revision", min_revision}}, header).code();
}

TEST(CheckMinRevision, AcceptsAReplyAtOrAfterTheMinimum) {
  EXPECT_TRUE(CheckMinRevision({}, {0x2a, 1}).ok());
  for (const char* value : {"0", "7", "2a/7", "3, 2a/7,"}) {
    EXPECT_EQ(CodeOfCheck(value, {0x2a, 7}), StatusCode::kOk) << value;
  }
}

TEST(CheckMinRevision, RefusesAnOlderReply) {
  for (const char* value : {"8", "2a/8", "3,8"}) {
    EXPECT_TRUE(IsBehindMinRevision(CheckMinRevision({{"coppice-min-revision", value}}, {0x2a, 7})))
        << value;
  }
  EXPECT_FALSE(IsBehindMinRevision(MakeStatus(StatusCode::kOutOfRange, "compacted")));
}

TEST(CheckMinRevision, RefusesAnotherClusterAndMalformedValues) {
  EXPECT_EQ(CodeOfCheck("2b/1", {0x2a, 7}), StatusCode::kFailedPrecondition);
  for (const char* value : {"seven", "-1", "2a/", "/7", "99999999999999999999"}) {
    EXPECT_EQ(CodeOfCheck(value, {0x2a, 7}), StatusCode::kInvalidArgument) << value;
  }
}

TEST(MinRevisionOf, IsTheHighestValue) {
  EXPECT_EQ(MinRevisionOf({{"other", "99"}}), 0);
  EXPECT_EQ(MinRevisionOf({{"coppice-min-revision", "2a/9,x"}, {"coppice-min-revision", "4"}}), 9);
}

}  // namespace
}  // namespace coppice::client
