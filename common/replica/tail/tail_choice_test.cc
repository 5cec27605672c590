// Which upstream a learner chooses, and when it leaves one.
#include <gtest/gtest.h>

#include <algorithm>
#include <string>
#include <vector>

#include "common/replica/testing/sink_fixture.h"

namespace coppice::replica {
namespace {

TEST(TailSink, RefusesAnUpstreamBelowItselfTooDeepOrOfAnotherCluster) {
  std::vector<NodeId> deep;
  for (std::uint64_t i = 1; i <= 9; ++i) deep.emplace_back(i);
  TailState other{kCluster + 1, {NodeId(1)}, true, false, Index(1), 1};
  SinkFixture f;
  for (const TailState& state :
       {f.StateOf({NodeId(1), NodeId(50)}), f.StateOf(deep), f.StateOf({}), other}) {
    SinkFixture g;
    g.Do(Sink::Candidates{{Configured("a")}});
    const auto link = g.NextConnect();
    g.Do(Sink::State{link, state});
    EXPECT_TRUE(g.out.subscribe.empty());
    EXPECT_EQ(g.out.disconnect, std::vector<std::uint64_t>{link});
  }
}

TEST(TailSink, DoesNotChooseARelayThatHasNoVoterAboveItButStaysWithOneThatLosesIt) {
  SinkFixture f;
  f.Do(Sink::Candidates{{Configured("a")}});
  TailState state = f.StateOf({NodeId(60)});
  state.rooted = false;
  f.Do(Sink::State{f.NextConnect(), state});
  EXPECT_TRUE(f.out.subscribe.empty());
  const auto link = f.NextConnect();
  f.Do(Sink::State{link, f.StateOf({NodeId(60), NodeId(1)})});
  ASSERT_EQ(f.out.subscribe.size(), 1U);
  f.Do(Sink::State{link, state});
  EXPECT_EQ(f.sink.upstream(), link);
  EXPECT_FALSE(f.out.path->rooted);
}

TEST(TailSink, RelaysWithoutAVoterAboveThemDoNotKeepItFromTheLeader) {
  SinkFixture f;
  const auto leader = f.Subscribed({Configured("leader"),
                                    {"relay a", NodeId(60), false, false},
                                    {"relay b", NodeId(61), false, false}},
                                   {NodeId(1)});
  f.Do(Sink::State{leader, f.StateOf({NodeId(1)}, true)});
  f.Do(Sink::ConnectionLost{leader});
  TailState state = f.StateOf({NodeId(60)});
  state.rooted = false;
  for (int i = 0; i < 10; ++i) {
    const auto link = f.NextConnect();
    if (f.address == "leader") break;
    f.now += 130 * kMillisecond;  // before one has answered, the other may be asked again
    f.Do(Sink::State{link, state});
  }
  EXPECT_EQ(f.address, "leader");
}

TEST(TailSink, UnreachableRelaysDoNotKeepItFromTheLeader) {
  SinkFixture f;
  std::vector<Sink::Candidate> candidates{Configured("leader")};
  for (std::uint64_t id = 60; id < 80; ++id) {
    candidates.push_back({"relay " + std::to_string(id), NodeId(id), false, false});
  }
  const auto leader = f.Subscribed(candidates, {NodeId(1)});
  f.Do(Sink::State{leader, f.StateOf({NodeId(1)}, true)});
  f.Do(Sink::ConnectionLost{leader});
  for (const Time until = f.now + 5 * kSecond; f.now < until;) {
    f.now = std::max(f.now, f.sink.NextDeadline());
    const auto& dialed = f.Do(Sink::Timer{}).connect;
    if (!dialed.empty() && dialed[0].address == "leader") return;
  }
  FAIL() << "it has dialed only relays";
}

TEST(TailSink, NorDoesAFollowerWithoutRounds) {
  SinkFixture f;
  const auto leader = f.Subscribed({Configured("leader")}, {NodeId(1)});
  f.Do(Sink::Refused{leader, {TailRefusal::kUseFollower, {"dead", "slow"}}});
  f.Do(Sink::State{f.out.connect.at(0).link, f.StateOf({NodeId(2)})});
  TailState stale = f.StateOf({NodeId(3)});
  stale.round_age = -1;
  for (int i = 0; i < 50; ++i) {
    const auto link = f.NextConnect();
    if (f.address == "leader") return;
    f.Do(Sink::State{link, stale});
  }
  FAIL() << "it has dialed only the follower";
}

TEST(TailSink, LeavesAnUpstreamWhosePathComesToContainIt) {
  SinkFixture f;
  const auto link = f.Subscribed({Configured("a")}, {NodeId(1)});
  f.Do(Sink::State{link, f.StateOf({NodeId(1), NodeId(50)})});
  EXPECT_EQ(f.out.upstream, 0U);
}

TEST(TailSink, AnUpstreamThatDiesIsReplacedAtOnceByAnotherAndRetriedWithBackOff) {
  SinkFixture f;
  const auto link = f.Subscribed({Configured("a"), Configured("b")}, {NodeId(1)});
  const std::string first = f.address;
  f.Do(Sink::ConnectionLost{link});
  ASSERT_EQ(f.out.connect.size(), 1U);
  EXPECT_NE(f.out.connect[0].address, first);
  Time last = f.now;
  std::vector<Micros> waits;
  SinkFixture g;
  g.Do(Sink::Candidates{{Configured("a")}});
  for (int i = 0; i < 10; ++i) {
    const auto attempt = g.NextConnect();
    waits.push_back(g.now - last);
    last = g.now;
    g.Do(Sink::ConnectionLost{attempt});
  }
  EXPECT_GT(waits.back(), 2 * kSecond);
  EXPECT_LE(waits.back(), 5 * kSecond);
}

TEST(TailSink, PrefersConfiguredUpstreamsThenVotersThenRelays) {
  SinkFixture f;
  f.Do(Sink::Candidates{{{"relay", NodeId(60), false, false},
                         {"voter", NodeId(2), true, false},
                         Configured("mine")}});
  EXPECT_EQ(f.out.connect.at(0).address, "mine");
  f.Do(Sink::ConnectionLost{f.out.connect[0].link});
  EXPECT_EQ(f.out.connect.at(0).address, "voter");
  f.Do(Sink::ConnectionLost{f.out.connect[0].link});
  EXPECT_EQ(f.out.connect.at(0).address, "relay");
}

TEST(TailSink, SentAwayByALeaderItGoesToAFollowerAndInsistsIfNoneIsAlive) {
  SinkFixture f;
  const auto link = f.Subscribed({Configured("leader")}, {NodeId(1)});
  f.Do(Sink::Refused{link, {TailRefusal::kUseFollower, {"follower"}}});
  ASSERT_EQ(f.out.connect.size(), 1U);
  EXPECT_EQ(f.out.connect[0].address, "follower");
  f.Do(Sink::ConnectionLost{f.out.connect[0].link});
  f.address.clear();
  for (int i = 0; i < 10 && f.address != "leader"; ++i) {
    const auto attempt = f.NextConnect();
    if (f.address != "leader") f.Do(Sink::ConnectionLost{attempt});
  }
  ASSERT_EQ(f.address, "leader");
  f.Do(Sink::State{f.out.connect.at(0).link, f.StateOf({NodeId(1)}, true)});
  EXPECT_TRUE(f.out.subscribe.at(0).message.insist);
}

TEST(TailSink, WithoutARoundIn3HeartbeatsItSwitchesToWhoReportsANewerOneElseStays) {
  for (const Micros age : {Micros(10), 10 * kSecond, Micros(-1)}) {
    SinkFixture f;
    const auto link = f.Subscribed({Configured("a"), Configured("b")}, {NodeId(1)});
    f.Do(Sink::RoundCompleted{f.now});
    const Time last = f.now;
    const auto probe = f.NextConnect();
    EXPECT_EQ(f.now, last + 300 * kMillisecond);
    f.Do(Sink::State{probe, f.StateOf({NodeId(2)}, false, age)});
    if (age == 10) {
      EXPECT_EQ(f.out.disconnect, std::vector<std::uint64_t>{link});
      EXPECT_EQ(f.sink.upstream(), probe);
    } else {
      EXPECT_EQ(f.out.disconnect, std::vector<std::uint64_t>{probe});
      EXPECT_EQ(f.sink.upstream(), link);
    }
  }
}

TEST(TailSink, AnUpstreamIsKeptWhileItSendsTheBacklogButNotForNewEntries) {
  SinkFixture f;
  const auto link = f.Subscribed({Configured("a"), Configured("b")}, {NodeId(1)});
  std::uint64_t index = 0;
  while (f.out.connect.empty() && index < 200) {
    f.now += 100 * kMillisecond;
    f.Do(Sink::Entries{link, {Index(200), {At(++index)}}});
  }
  EXPECT_EQ(index, 102U) << "the backlog ends at 100";
}

TEST(TailSink, AnUpstreamWhoseRoundsTakeLongButKeepComingIsKept) {
  SinkFixture f;
  f.Subscribed({Configured("a"), Configured("b")}, {NodeId(1)});
  for (int i = 0; i < 20; ++i) {
    f.now += 100 * kMillisecond;
    f.Do(Sink::Timer{});
    EXPECT_TRUE(f.out.connect.empty());
    f.Do(Sink::RoundCompleted{f.now - 290 * kMillisecond});
  }
  // However many come, each was asked long ago.
  for (int i = 0; i < 20 && f.out.connect.empty(); ++i) {
    f.now += 100 * kMillisecond;
    f.Do(Sink::RoundCompleted{f.now - 1100 * kMillisecond});
  }
  EXPECT_FALSE(f.out.connect.empty());
}

// Seeds 40, 99, 116 and 150: over links of 30 ms no upstream was kept until its first round.
TEST(TailSink, UpstreamsThatDoNotGetAsFarAsARoundAreGivenMoreTimeEach) {
  SinkFixture f;
  f.Subscribed({Configured("a"), Configured("b")}, {NodeId(1)});
  for (const Micros patience : {300, 1200, 1200, 2400, 4800}) {
    const Time since = f.now;
    f.out = {};
    const auto probe = f.NextConnect();
    EXPECT_EQ(f.now, since + patience * kMillisecond);
    f.Do(Sink::State{probe, f.StateOf({NodeId(2)})});
    ASSERT_EQ(f.sink.upstream(), probe);
  }
  f.now += 30 * kSecond;
  f.Do(Sink::RoundCompleted{f.now - 350 * kMillisecond});
  f.out = {};
  const Time done = f.now;
  f.NextConnect();
  EXPECT_EQ(f.now, done + 650 * kMillisecond) << "10 heartbeats after the round was sent";
}

// Under CPU quotas, learners changed their upstreams every second.
TEST(TailSink, ItDoesNotGoToAndFroWhereAllUpstreamsAreSlow) {
  SinkFixture f;
  f.Subscribed({Configured("a"), Configured("b")}, {NodeId(1)});
  int switches = 0;
  for (int round = 0; round < 200; ++round) {
    f.now += 250 * kMillisecond;
    if (f.Do(Sink::RoundCompleted{f.now - 1200 * kMillisecond}).connect.empty()) continue;
    f.Do(Sink::State{f.out.connect[0].link, f.StateOf({NodeId(2)}, false, 600 * kMillisecond)});
    switches += static_cast<int>(f.out.subscribe.size());
  }
  EXPECT_EQ(switches, 2) << "in 50 s";
}

TEST(TailSink, ItStaysWhereRoundsTakeSecondsEverywhere) {
  SinkFixture f;
  const auto link = f.Subscribed({Configured("a"), Configured("b")}, {NodeId(1)});
  f.Do(Sink::RoundCompleted{f.now - 3 * kSecond});
  f.Do(Sink::State{f.NextConnect(), f.StateOf({NodeId(2)}, false, 3 * kSecond)});
  EXPECT_EQ(f.sink.upstream(), link);
}

// A sink that has caught up at "voter" after it lost its configured upstream "first".
struct AwayFixture : SinkFixture {
  explicit AwayFixture(const std::vector<NodeId>& path_of_first) {
    Do(Sink::SnapshotInstalled{Index(100), Term(1), 0});
    Lose(Subscribed({Configured("first"), {"voter", NodeId(2), true, false}}, path_of_first));
  }
  void Lose(std::uint64_t link) {
    Do(Sink::ConnectionLost{link});
    voter = NextConnect();
    EXPECT_EQ(address, "voter");
    Do(Sink::State{voter, StateOf({NodeId(2)})});
  }
  // Completes rounds until the sink connects somewhere. Returns the whole seconds, or -1 after 600.
  Micros SecondsUntilConnect() {
    const Time began = now;
    while (now < began + 600 * kSecond) {
      now += 100 * kMillisecond;
      if (!Do(Sink::RoundCompleted{now}).connect.empty()) return (now - began) / kSecond;
    }
    return -1;
  }
  std::uint64_t voter = 0;
};

TEST(TailSink, ReturnsToItsConfiguredRelayOnceThatIsFreshAgain) {
  const std::vector<NodeId> relay = {NodeId(60), NodeId(2)};
  AwayFixture f(relay);
  ASSERT_EQ(f.SecondsUntilConnect(), 15);
  f.Do(Sink::ConnectionLost{f.out.connect[0].link});
  ASSERT_EQ(f.SecondsUntilConnect(), 30);
  f.Do(Sink::State{f.out.connect[0].link, f.StateOf(relay, false, 5 * kSecond)});
  EXPECT_EQ(f.sink.upstream(), f.voter) << "the relay is stale";
  ASSERT_EQ(f.SecondsUntilConnect(), 60);
  f.Do(Sink::State{f.out.connect[0].link, f.StateOf(relay)});
  EXPECT_EQ(f.sink.upstream_address(), "first");
  EXPECT_EQ(f.SecondsUntilConnect(), -1);
  f.Lose(f.sink.upstream());
  EXPECT_EQ(f.SecondsUntilConnect(), 15) << "the relay had served for long";
}

TEST(TailSink, ReturnsLessOftenToARelayThatKeepsFailing) {
  const std::vector<NodeId> relay = {NodeId(60), NodeId(2)};
  AwayFixture f(relay);
  for (const Micros expected : {15, 30, 60, 120, 240, 240}) {
    ASSERT_EQ(f.SecondsUntilConnect(), expected);
    f.Do(Sink::State{f.out.connect[0].link, f.StateOf(relay)});
    ASSERT_EQ(f.sink.upstream_address(), "first");
    f.Lose(f.sink.upstream());
  }
}

TEST(TailSink, AsksARelayAgainThatHadNoVoterAboveItEarlier) {
  SinkFixture f;
  f.Do(Sink::Candidates{
      {Configured("relay"), {"a", NodeId(2), true, false}, {"b", NodeId(3), true, false}}});
  TailState unrooted = f.StateOf({NodeId(60)});
  unrooted.rooted = false;
  f.Do(Sink::State{f.NextConnect(), unrooted});
  const auto voter = f.NextConnect();
  f.Do(Sink::State{voter, f.StateOf({NodeId(2)})});
  f.now += 200 * kMillisecond;
  f.Do(Sink::RoundCompleted{f.now});
  f.Do(Sink::ConnectionLost{voter});
  f.NextConnect();
  EXPECT_EQ(f.address, "relay");
}

TEST(TailSink, DoesNotLeaveOneVoterForAConfiguredOne) {
  AwayFixture f({NodeId(1)});
  EXPECT_EQ(f.SecondsUntilConnect(), -1);
}

}  // namespace
}  // namespace coppice::replica
