// Reads that wait for their connection's own revision, on a fake clock.
#include <gtest/gtest.h>

#include "proxy/testing/timed_cluster.h"

namespace coppice::proxy {
namespace {

// A response is the ID of the node that served it: 1 leads, and 4 is the usual learner.
class RevisionGateTest : public TimedClusterTest {
 protected:
  RevisionGateTest() {
    AddLearners(2);
    Start();
    network.RunFor(10 * kMillisecond);  // the next reports are 90 ms away
    since = network.Now();
  }
  Outcome& Get(Revision own) {
    api::Request request;
    request.method = api::Method::kRange;
    request.bytes = "key";
    request.consistency.mode = ReadMode::kSerializable;
    request.own = {own, since};
    proxy->Serve(request, std::make_unique<NotingReplier>(outcomes.emplace_back()));
    return outcomes.back();
  }
  const std::string& After(Micros ms, const Outcome& outcome) {
    network.RunFor(ms * kMillisecond);
    return outcome.body;
  }

  Time since = 0;
};

TEST_F(RevisionGateTest, OneProbeServesAllReadsAndTheyAreStillShared) {
  Node(4).state.revision = 7;
  Get(7);
  EXPECT_EQ(After(2, Get(7)), "4");
  Get(5);
  EXPECT_EQ(After(2, Get(7)), "4");
  EXPECT_EQ(Node(4).probes, 1);
  EXPECT_EQ(Node(4).asked, 2);
}

TEST_F(RevisionGateTest, TheLeaderStandsInForALaggingLearner) {
  Node(1).state.revision = 7;
  EXPECT_EQ(After(45, Get(7)), "1");
  network.RunFor(2 * kSecond);
  EXPECT_EQ(After(2, Get(7)), "1");
  EXPECT_EQ(After(2, Get(0)), "4");
}

TEST_F(RevisionGateTest, AMissingRevisionDelaysOnlyItsConnectionAndOnlyOnce) {
  const Outcome& writer = Get(7);
  EXPECT_EQ(After(2, Get(0)), "4");
  EXPECT_EQ(After(80, writer), "");
  EXPECT_EQ(After(20, writer), "4");
  EXPECT_EQ(After(2, Get(7)), "4");
}

TEST_F(RevisionGateTest, AHungLeaderDoesNotProlongTheWait) {
  Node(1).state.revision = 7;
  network.RunFor(kSecond);
  Node(1).StopFor(60 * kSecond);
  since = network.Now();
  EXPECT_EQ(After(102, Get(7)), "4");
}

TEST_F(RevisionGateTest, AHedgeGoesOnlyWhereTheRevisionOfEverySharerIs) {
  Node(2).state.revision = Node(4).state.revision = 7;
  Node(5).state.revision = 6;
  Read(1, kSecond, ReadMode::kSerializable);
  EXPECT_EQ(After(2, Get(7)), "4");
  Node(4).StopFor(kSecond);
  Get(6);
  EXPECT_EQ(After(200, Get(7)), "2");
}

// Reads whose answers are checked. A response is a header and the node's ID.
class SeenRevisionTest : public RevisionGateTest {
 protected:
  SeenRevisionTest() {
    for (TimedNode& node : nodes) node.headers = true;
    Node(4).state.revision = 5;
  }
  Outcome& GetAfter(Revision seen, Revision event = 0, Revision last_write = 0) {
    api::Request request;
    request.method = api::Method::kRange;
    request.bytes = "key";
    request.consistency.mode = ReadMode::kSerializable;
    request.seen = {seen, since};
    request.own = {event, since};
    request.last_write = last_write;
    proxy->Serve(request, std::make_unique<NotingReplier>(outcomes.emplace_back()));
    return outcomes.back();
  }
  char ServerAfter(Micros ms, const Outcome& outcome) {
    return After(ms, outcome).empty() ? '-' : outcome.body.back();
  }
  void AwaitReports() {
    network.RunFor(kSecond);
    since = network.Now();
  }
};

TEST_F(SeenRevisionTest, ReadsAreSharedAndGoWhereTheRevisionIsNotYetKnownToBe) {
  Node(5).state.revision = 7;
  AwaitReports();
  Node(4).state.revision = 7;
  GetAfter(0);
  GetAfter(6);
  EXPECT_EQ(ServerAfter(2, GetAfter(7)), '4');
  EXPECT_EQ(Node(4).asked, 1);
  EXPECT_EQ(Node(4).probes, 0);
  EXPECT_EQ(Total("reread"), 0U);
}

TEST_F(SeenRevisionTest, OnlyTheSharersThatHaveSeenMoreAreRepeatedAndTheyShareAgain) {
  Node(5).state.revision = 7;
  AwaitReports();
  const Outcome& first = GetAfter(7);
  const Outcome& modest = GetAfter(5);
  EXPECT_EQ(ServerAfter(4, GetAfter(7)), '5');
  EXPECT_EQ(first.body.back(), '5');
  EXPECT_EQ(modest.body.back(), '4');
  EXPECT_EQ(Node(5).asked, 1);
  EXPECT_EQ(Total("reread"), 2U);
}

TEST_F(SeenRevisionTest, ABackendIsSparedOnlyWhileItIsBehind) {
  Node(5).state.revision = 7;
  AwaitReports();
  EXPECT_EQ(ServerAfter(4, GetAfter(7)), '5');
  EXPECT_EQ(ServerAfter(2, GetAfter(7)), '5');
  EXPECT_EQ(Node(4).asked, 1);
  Node(4).state.revision = 7;
  EXPECT_EQ(ServerAfter(2, GetAfter(0)), '4');
  Node(4).state.revision = Node(5).state.revision = 9;
  EXPECT_EQ(ServerAfter(2, GetAfter(9)), '4');
}

TEST_F(SeenRevisionTest, TheLeaderStandsInForLaggingLearners) {
  Node(1).state.revision = 7;
  EXPECT_EQ(ServerAfter(45, GetAfter(7)), '1');
}

TEST_F(SeenRevisionTest, ALostRevisionDelaysOnlyItsConnectionAndOnlyOnce) {
  const Outcome& ahead = GetAfter(7);
  EXPECT_EQ(ServerAfter(2, GetAfter(5)), '4');
  EXPECT_EQ(ServerAfter(80, ahead), '-');
  EXPECT_EQ(ServerAfter(20, ahead), '4');
  EXPECT_EQ(ServerAfter(2, GetAfter(7)), '4');
  EXPECT_EQ(Total("reread"), 1U);
}

TEST_F(SeenRevisionTest, OnlyTheWriterOfAMissingRevisionKeepsWaiting) {
  const Outcome& writer = GetAfter(0, 7, 7);
  const Outcome& watcher = GetAfter(0, 7, 0);
  const Outcome& earlier_writer = GetAfter(0, 7, 5);
  EXPECT_EQ(ServerAfter(200, writer), '-');
  EXPECT_EQ(watcher.body.back(), '4');
  EXPECT_EQ(earlier_writer.body.back(), '4');
  EXPECT_EQ(ServerAfter(1000, writer), '-');
  EXPECT_EQ(Total("reread"), 1U);
}

TEST_F(SeenRevisionTest, AnOlderAnswerToAHedgeIsNotReturned) {
  Node(2).state.revision = Node(4).state.revision = 7;
  Read(1, kSecond, ReadMode::kSerializable);
  since = network.Now();
  Node(4).StopFor(kSecond);
  EXPECT_EQ(ServerAfter(200, GetAfter(7)), '2');
  EXPECT_EQ(Node(5).asked, 1);
}

}  // namespace
}  // namespace coppice::proxy
