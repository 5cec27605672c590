#include "common/replica/tail/tail_sink.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <string>
#include <vector>

#include "common/replica/testing/sink_fixture.h"

namespace coppice::replica {
namespace {

TEST(TailSink, SubscribesAtItsOwnIndexAndTermOnceTheUpstreamToldItsState) {
  SinkFixture f;
  f.Do(Sink::SnapshotInstalled{Index(7), Term(3), 0});
  f.Do(Sink::Candidates{{Configured("a")}});
  const auto link = f.NextConnect();
  ASSERT_NE(link, 0U);
  EXPECT_TRUE(f.Do(Sink::ConnectionUp{link}).subscribe.empty());
  f.Do(Sink::State{link, f.StateOf({NodeId(1)})});
  ASSERT_EQ(f.out.subscribe.size(), 1U);
  EXPECT_EQ(f.out.subscribe[0].message.index, Index(7));
  EXPECT_EQ(f.out.subscribe[0].message.term, Term(3));
  EXPECT_EQ(f.out.upstream, link);
  EXPECT_EQ(f.out.path, (Sink::Path{{NodeId(50), NodeId(1)}, true}));
}

TEST(TailSink, GivesEachEntryOnceInOrderAndSkipsWhatItHas) {
  SinkFixture f;
  const auto link = f.Subscribed({Configured("a")}, {NodeId(1)});
  f.Do(Sink::Entries{link, {Index(2), {At(1), At(2)}}});
  EXPECT_EQ(f.out.apply.size(), 2U);
  f.Do(Sink::Entries{link, {Index(3), {At(2), At(3)}}});
  ASSERT_EQ(f.out.apply.size(), 1U);
  EXPECT_EQ(f.out.apply[0]->index(), Index(3));
}

TEST(TailSink, AHoleOrATermThatGoesBackEndsTheSubscription) {
  SinkFixture f;
  const auto link = f.Subscribed({Configured("a")}, {NodeId(1)});
  f.Do(Sink::Entries{link, {Index(2), {At(2)}}});
  EXPECT_TRUE(f.out.apply.empty());
  EXPECT_EQ(f.out.upstream, 0U);
  SinkFixture g;
  const auto second = g.Subscribed({Configured("a")}, {NodeId(1)});
  g.Do(Sink::Entries{second, {Index(2), {At(1, 5), At(2, 4)}}});
  EXPECT_EQ(g.out.apply.size(), 1U);
  EXPECT_EQ(g.out.upstream, 0U);
}

TEST(TailSink, FramesOfAnEarlierConnectionAreIgnored) {
  SinkFixture f;
  const auto link = f.Subscribed({Configured("a"), Configured("b")}, {NodeId(1)});
  f.Do(Sink::ConnectionLost{link});
  f.Do(Sink::Entries{link, {Index(1), {At(1)}}});
  EXPECT_TRUE(f.out.apply.empty());
}

TEST(TailSink, BehindTakesTheGapFromAVoterAndReturns) {
  SinkFixture f;
  const auto link = f.Subscribed({Configured("relay"), {"voter", NodeId(2), true, false}},
                                 {NodeId(60), NodeId(2)});
  ASSERT_EQ(f.address, "relay");
  f.Do(Sink::Behind{link, {Index(3)}});
  ASSERT_EQ(f.out.connect.size(), 1U);
  EXPECT_EQ(f.out.connect[0].address, "voter");
  const auto voter = f.out.connect[0].link;
  f.Do(Sink::State{voter, {kCluster, {NodeId(2)}, true, false, Index(4), 10}});
  f.out = {};
  f.now += 60 * kMillisecond;
  f.Do(Sink::RoundCompleted{f.now});
  f.Do(Sink::Entries{voter, {Index(4), {At(1), At(2), At(3)}}});
  EXPECT_TRUE(f.out.connect.empty()) << "not caught up";
  f.sink.Step(f.now, Sink::Entries{voter, {Index(100), {At(4)}}}, f.out);
  std::vector<EntryPtr> rest;
  for (std::uint64_t i = 5; i <= 100; ++i) rest.push_back(At(i));
  f.Do(Sink::Entries{voter, {Index(100), rest}});
  ASSERT_EQ(f.out.connect.size(), 1U);
  EXPECT_EQ(f.out.connect[0].address, "relay");
  const auto back = f.out.connect[0].link;
  f.Do(Sink::State{back, f.StateOf({NodeId(60), NodeId(2)})});
  EXPECT_EQ(f.sink.upstream(), back);
  EXPECT_EQ(f.out.subscribe.at(0).message.index, Index(100));
}

TEST(TailSink, WhoKnowsOnlyARelayThatIsBehindIsToldOfVoters) {
  SinkFixture f;
  const auto link = f.Subscribed({Configured("relay")}, {NodeId(60), NodeId(2)});
  f.Do(Sink::Behind{link, {Index(3), {"voter"}}});
  EXPECT_FALSE(f.out.need_snapshot);
  ASSERT_EQ(f.out.connect.size(), 1U);
  EXPECT_EQ(f.out.connect[0].address, "voter");
}

TEST(TailSink, AnotherHistoryIsToldOfIfAVoterHasIt) {
  for (const bool relay : {false, true}) {
    SinkFixture f;
    const auto link = relay ? f.Subscribed({Configured("a")}, {NodeId(60), NodeId(1)})
                            : f.Subscribed({Configured("a")}, {NodeId(1)});
    f.Do(Sink::Refused{link, {TailRefusal::kMismatch, {}}});
    EXPECT_EQ(f.out.other_history, !relay);
    EXPECT_FALSE(f.out.need_snapshot);
    EXPECT_LT(f.sink.NextDeadline(), kNever) << "others may have this node's";
  }
}

TEST(TailSink, ALeaderWithAnotherHistoryIsRefusedForTheRestOfItsTerm) {
  SinkFixture f;
  TailState state = f.StateOf({NodeId(1)});
  state.leader_id = NodeId(1);
  state.term = Term(2);
  f.Do(Sink::State{f.Subscribed({Configured("a")}, {NodeId(1)}), state});
  EXPECT_TRUE(f.Do(Sink::Diverged{}).other_history);
  EXPECT_TRUE(f.Do(Sink::State{f.NextConnect(), state}).subscribe.empty());
  state.term = Term(3);
  EXPECT_EQ(f.Do(Sink::State{f.NextConnect(), state}).subscribe.size(), 1U);
}

TEST(TailSink, AVoterThatIsBehindAsksForASnapshot) {
  SinkFixture f;
  f.Do(Sink::SnapshotInstalled{Index(7), Term(3), 0});
  const auto link = f.Subscribed({Configured("a")}, {NodeId(1)});
  f.Do(Sink::Behind{link, {Index(95)}});
  EXPECT_TRUE(f.out.need_snapshot);
  EXPECT_EQ(f.sink.NextDeadline(), kNever);
  f.now += kSecond;
  f.Do(Sink::SnapshotInstalled{Index(90), Term(4), 0});
  const auto again = f.NextConnect();
  f.Do(Sink::State{again, f.StateOf({NodeId(1)})});
  EXPECT_EQ(f.out.subscribe.at(0).message.index, Index(90));
  f.Do(Sink::Behind{again, {Index(95)}});
  EXPECT_TRUE(f.out.need_snapshot);
}

// With an upstream, it would apply each entry before a snapshot could bring it, and never stop
// asking.
TEST(TailSink, WhileItWantsASnapshotItAdoptsNoUpstream) {
  SinkFixture f;
  const auto link = f.Subscribed({Configured("a"), Configured("b")}, {NodeId(1)});
  const auto probe = f.NextConnect();  // no round completes, so it looks for another
  ASSERT_NE(probe, 0U);
  ASSERT_TRUE(f.Do(Sink::Behind{link, {Index(95)}}).need_snapshot);
  EXPECT_EQ(f.out.disconnect, (std::vector{link, probe}));
  EXPECT_TRUE(f.Do(Sink::State{probe, f.StateOf({NodeId(2)})}).subscribe.empty());
}

TEST(TailSink, CreditComesBackAsEntriesAreApplied) {
  SinkFixture f(1000);
  f.Do(Sink::Candidates{{Configured("a")}});
  const auto link = f.NextConnect();
  f.Do(Sink::State{link, f.StateOf({NodeId(1)})});
  EXPECT_EQ(f.out.subscribe.at(0).message.credit, 1000U);
  std::vector<EntryPtr> ten;
  for (std::uint64_t i = 1; i <= 10; ++i) ten.push_back(At(i));
  f.Do(Sink::Entries{link, {Index(10), ten}});
  EXPECT_EQ(f.sink.buffered_bytes(), 1000U);
  EXPECT_TRUE(f.Do(Sink::Applied{Index(2)}).credit.empty()) << "in portions of a quarter";
  EXPECT_EQ(f.Do(Sink::Applied{Index(3)}).credit.at(0).bytes, 300U);
}

}  // namespace
}  // namespace coppice::replica
