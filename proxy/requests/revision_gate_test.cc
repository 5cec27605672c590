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

}  // namespace
}  // namespace coppice::proxy
