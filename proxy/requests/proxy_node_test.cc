#include "proxy/requests/proxy_node.h"

#include <gtest/gtest.h>

#include <algorithm>

#include "common/mvcc/store.h"
#include "etcd/rpc.pb.h"
#include "proxy/testing/proxy_node_fixture.h"

namespace coppice::proxy {
namespace {

TEST_F(ProxyNodeTest, ReadsGoToLearnersAndWritesToTheLeader) {
  Start(All());
  const std::string body = AskAndWait(api::Method::kRange, "\n\1k").body;
  EXPECT_TRUE(body == "from 8" || body == "from 9") << body;
  EXPECT_EQ(AskAndWait(api::Method::kPut, "put").body, "from 1");
  EXPECT_EQ(AskAndWait(api::Method::kAlarm, "").body, "from 1");
}

TEST_F(ProxyNodeTest, ALargeAnswerPassesInPartsAtItsClientsPace) {
  Start({&leader, &learner});
  learner.reply.assign(3U << 20, 'x');
  Outcome& outcome = Ask(api::Method::kRange, "large");
  Until([&] { return outcome.answers == 1; });
  EXPECT_EQ(outcome.total, learner.reply.size());
  EXPECT_FALSE(outcome.Drain());  // no more than the credit is here
  EXPECT_LE(outcome.body.size(), io::kStreamCreditBytes);
  // Another request of the same connection is not held back.
  learner.reply = "small";
  EXPECT_EQ(AskAndWait(api::Method::kRange, "other").body, "small");
  Until([&] { return outcome.Drain(); });
  EXPECT_EQ(outcome.body.size(), outcome.total);
}

TEST_F(ProxyNodeTest, ALargeAnswerThatIsSharedGoesWholeToEach) {
  Start({&leader, &learner});
  learner.reply.assign(1U << 20, 'x');
  for (int i = 0; i < 100; ++i) Ask(api::Method::kRange, "same");
  Until([&] { return outcomes.back().answers == 1; });
  EXPECT_EQ(memory.used(), 0U);
  for (const Outcome& outcome : outcomes) EXPECT_EQ(outcome.body, learner.reply);
  EXPECT_EQ(learner.asked.size(), 1U);
}

TEST_F(ProxyNodeTest, AnAnswerTooLargeToShareIsAskedForByEach) {
  Start({&leader, &learner});
  learner.reply.assign(9U << 20, 'x');
  for (int i = 0; i < 2; ++i) Ask(api::Method::kRange, "same");
  Until([&] { return outcomes[0].answers == 1 && outcomes[1].answers == 1; });
  EXPECT_EQ(learner.asked.size(), 2U);
  for (Outcome& outcome : outcomes) {
    Until([&] { return outcome.Drain(); });
    EXPECT_EQ(outcome.body, learner.reply);
  }
}

TEST_F(ProxyNodeTest, ALossInTheMiddleOfAnAnswerIsToldToItsClient) {
  Start({&leader, &learner});
  learner.reply.assign(3U << 20, 'x');
  Outcome& outcome = Ask(api::Method::kRange, "large");
  Until([&] { return outcome.answers == 1; });
  learner.Die();
  std::string rest;
  Until([&] { return outcome.source->Take(rest) == api::PartSource::Next::kLost; });
  EXPECT_EQ(outcome.source->status().code(), StatusCode::kUnavailable);
  EXPECT_EQ(proxy->waiting(), 0U);
}

TEST_F(ProxyNodeTest, IdenticalReadsOfATurnAreOneRequestUpstream) {
  Start({&leader, &learner});
  for (int i = 0; i < 10; ++i) Ask(api::Method::kRange, "same");
  Until([&] {
    return std::all_of(outcomes.begin(), outcomes.end(), [](auto& o) { return o.answers == 1; });
  });
  EXPECT_EQ(learner.asked.size(), 1U);
}

TEST_F(ProxyNodeTest, ReadsThatNobodyHasRoomForWaitAndGoInOrder) {
  leader.state.reads_max = learner.state.reads_max = 1;
  leader.answer = learner.answer = FakeBackend::Answer::kHold;
  Start({&leader, &learner});
  for (const char* key : {"a", "b", "c", "d"}) {
    Ask(api::Method::kRange, key);
    Run([] { return false; }, 5 * kMillisecond);
  }
  Until([&] { return learner.held() + leader.held() >= 2; });
  EXPECT_EQ(learner.held(), 1U) << "the first has the learner";
  EXPECT_EQ(leader.held(), 1U) << "the second goes past it";
  Ask(api::Method::kPut, "put");
  Until([&] { return leader.held() == 2; });  // writes need no room
  learner.answer = FakeBackend::Answer::kOk;
  loop.Post([&] { learner.AnswerHeld(); });
  Until([&] { return outcomes[2].answers == 1 && outcomes[3].answers == 1; });
  ASSERT_EQ(learner.asked.size(), 3U);
  EXPECT_EQ(learner.asked[1].bytes, "c");
  EXPECT_EQ(learner.asked[2].bytes, "d");
}

TEST_F(ProxyNodeTest, AClientWithThousandsOfReadsWaitsForItself) {
  learner.state.reads_max = 1;
  leader.state.reads_max = 1;
  leader.answer = learner.answer = FakeBackend::Answer::kHold;
  Start({&leader, &learner});
  for (int i = 0; i < 100; ++i) Ask(api::Method::kRange, "greedy" + std::to_string(i));
  Until([&] { return learner.held() + leader.held() == 2; });
  client.port = 1001;
  const Outcome& other = Ask(api::Method::kRange, "other");
  learner.answer = FakeBackend::Answer::kOk;
  loop.Post([&] { learner.AnswerHeld(); });
  Until([&] { return other.answers == 1; });
  const auto first = std::find_if(learner.asked.begin(), learner.asked.end(),
                                  [](const auto& request) { return request.bytes == "other"; });
  EXPECT_LE(first - learner.asked.begin(), 3);
}

TEST_F(ProxyNodeTest, AWriteAtALeaderThatHangsEndsOnceAnotherLeads) {
  leader.answer = FakeBackend::Answer::kHold;
  Start({&leader, &follower});
  const Outcome& outcome = Ask(api::Method::kPut, "put");
  Until([&] { return leader.held() == 1; });
  follower.Lead(Term(4));
  Until([&] { return outcome.answers > 0; });
  EXPECT_TRUE(follower.asked.empty()) << "its outcome is unknown";
}

TEST_F(ProxyNodeTest, AReadOfALearnerThatDiesIsAnsweredByAnother) {
  learner.answer = other_learner.answer = FakeBackend::Answer::kHold;
  Start(All());
  const Outcome& outcome = Ask(api::Method::kRange, "k");
  Until([&] { return learner.held() + other_learner.held() == 1; });
  NotHolder().answer = FakeBackend::Answer::kOk;
  Holder().Die();
  Until([&] { return outcome.answers > 0; });
  EXPECT_TRUE(outcome.status.ok()) << outcome.status;
}

TEST_F(ProxyNodeTest, ALoginLeavesALearnerThatBecomesUnready) {
  learner.answer = other_learner.answer = FakeBackend::Answer::kHold;
  Start(All());
  const Outcome& outcome = Ask(api::Method::kAuthenticate, "login");
  Until([&] { return learner.held() + other_learner.held() == 1; });
  NotHolder().answer = FakeBackend::Answer::kOk;
  Holder().state.ready = false;
  loop.Post([&] { Holder().Say(); });
  Until([&] { return outcome.answers > 0; });
  EXPECT_TRUE(outcome.status.ok()) << outcome.status;
}

TEST_F(ProxyNodeTest, AReadThatALearnerCannotAnswerGoesElsewhere) {
  learner.answer = FakeBackend::Answer::kUnavailable;
  Start({&leader, &learner});
  EXPECT_EQ(AskAndWait(api::Method::kRange, "k").body, "from 1");
}

TEST_F(ProxyNodeTest, AMutationWhoseOutcomeIsUnknownIsNotSentAgain) {
  leader.answer = FakeBackend::Answer::kHold;
  Start(All());
  const Outcome& outcome = Ask(api::Method::kPut, "put");
  Until([&] { return leader.held() == 1; });
  leader.Die();
  Until([&] { return outcome.answers > 0; });
  EXPECT_EQ(outcome.status.code(), StatusCode::kUnavailable);
  EXPECT_EQ(MessageOf(outcome.status),
            "etcdserver: request timed out, possibly due to connection lost");
  EXPECT_TRUE(follower.asked.empty());
}

TEST_F(ProxyNodeTest, AMutationThatWasNotProposedGoesToWhoeverLeadsNext) {
  leader.answer = FakeBackend::Answer::kNotProposed;
  follower.answer = FakeBackend::Answer::kNotProposed;
  Start({&leader, &follower});
  const Outcome& outcome = Ask(api::Method::kPut, "put");
  Until([&] { return !leader.asked.empty() && !follower.asked.empty(); });
  EXPECT_EQ(outcome.answers, 0);
  follower.answer = FakeBackend::Answer::kOk;
  follower.Lead(Term(4));
  Until([&] { return outcome.answers > 0; });
  EXPECT_EQ(outcome.body, "from 2");
}

TEST_F(ProxyNodeTest, WithoutALeaderAWriteWaitsForOne) {
  leader.state.leader = follower.state.leader = NodeId();
  Start({&leader, &follower});
  const Outcome& outcome = Ask(api::Method::kPut, "put");
  Run([] { return false; }, 100 * kMillisecond);
  EXPECT_EQ(outcome.answers, 0);
  EXPECT_TRUE(leader.asked.empty());
  leader.state.leader = follower.state.leader = NodeId(1);
  loop.Post([&] {
    leader.Say();
    follower.Say();
  });
  Until([&] { return outcome.answers > 0; });
  EXPECT_EQ(outcome.body, "from 1");
}

TEST_F(ProxyNodeTest, WithoutALeaderUntilItsDeadlineAWriteFailsAsEtcdsDo) {
  leader.state.leader = NodeId();
  Start({&leader});
  const Outcome& outcome = Ask(api::Method::kPut, "put", 100 * kMillisecond);
  Until([&] { return outcome.answers > 0; });
  EXPECT_EQ(MessageOf(outcome.status), "etcdserver: no leader");
}

TEST_F(ProxyNodeTest, AnAnswerThatDoesNotComeTimesOut) {
  learner.answer = FakeBackend::Answer::kHold;
  Start({&leader, &learner});
  const Outcome& outcome = Ask(api::Method::kRange, "k", 100 * kMillisecond);
  Until([&] { return outcome.answers > 0; });
  EXPECT_EQ(MessageOf(outcome.status), "etcdserver: request timed out");
}

TEST_F(ProxyNodeTest, ADrainingLearnerGetsNothingNewAndFinishesWhatItHas) {
  learner.answer = FakeBackend::Answer::kHold;
  Start({&leader, &learner});
  const Outcome& before = Ask(api::Method::kRange, "a");
  Until([&] { return learner.held() == 1; });
  learner.state.draining = true;
  loop.Post([&] { learner.Say(); });
  Until([&] { return proxy->pool().usable() == 1; });
  EXPECT_EQ(AskAndWait(api::Method::kRange, "b").body, "from 1");
  loop.Post([&] { learner.AnswerHeld(); });
  Until([&] { return before.answers > 0; });
  EXPECT_EQ(before.body, "from 8");
}

TEST_F(ProxyNodeTest, WatchesAreRemindedOfABackendThatIsNotFreshUntilItIs) {
  Start({&learner, &other_learner});
  NotedEvents events;
  proxy->pool().SetWatches(&events);
  learner.state.staleness = 4 * kSecond;
  loop.Post([&] { learner.Say(); });
  Until([&] { return !events.stale.empty(); });
  ASSERT_EQ(events.stale.size(), 1U);
  const auto& stale = *events.stale.begin();
  Until([&] { return stale.second >= 3; });
  learner.state.staleness = 0;
  loop.Post([&] { learner.Say(); });
  Until([&] { return !events.fresh.empty(); });
  EXPECT_EQ(events.fresh.front(), stale.first);
  const int before = stale.second;
  Run([] { return false; }, 150 * kMillisecond);
  EXPECT_EQ(stale.second, before);
  proxy->pool().SetWatches(nullptr);
}

TEST_F(ProxyNodeTest, MemberListShowsProxiesWhereTheVotersAre) {
  etcdserverpb::MemberListResponse list;
  list.mutable_header()->set_revision(7);
  for (const bool is_learner : {false, true}) {
    auto* member = list.add_members();
    member->set_id(is_learner ? 8 : 1);
    member->add_clienturls("http://own");
    member->set_islearner(is_learner);
  }
  leader.reply = list.SerializeAsString();
  Start({&leader, &learner});
  replica::Registration registration;
  registration.id = NodeId(100);
  registration.name = "p1";
  registration.role = NodeRole::kProxy;
  registration.client_urls = {"http://proxy:2379", "http://proxy:2481"};
  registration.read_defaults.resize(2);
  registration.read_defaults[1].mode = ReadMode::kSerializable;
  replica::Registry registry;
  std::vector<mvcc::MetaWrite> writes;
  registry.Apply(Index(1), EncodeRegistryChange(replica::RegistryJoin{registration}), writes);
  loop.Post([&] {
    leader.SayRegistry(registry);
    learner.SayRegistry(registry);
  });
  Until([&] { return proxy->pool().registry().version() == 1; });
  // Identical requests of one turn, at two listeners.
  for (const ListenerDefault& each : registration.read_defaults) {
    listener_default = &each;
    Ask(api::Method::kMemberList, "");
  }
  Until([&] { return outcomes[0].answers > 0 && outcomes[1].answers > 0; });
  for (std::size_t i = 0; i < 2; ++i) {
    etcdserverpb::MemberListResponse shown;
    ASSERT_TRUE(shown.ParseFromString(outcomes[i].body));
    EXPECT_EQ(shown.header().revision(), 7);
    ASSERT_EQ(shown.members(0).clienturls_size(), 1);
    EXPECT_EQ(shown.members(0).clienturls(0), registration.client_urls[i]);
    EXPECT_EQ(shown.members(1).clienturls(0), "http://own");
  }
}

TEST_F(ProxyNodeTest, ANodeOfAnotherClusterIsNeverUsedNotEvenWhenItIsTheLast) {
  Start({&leader, &learner});
  Replace(learner, 78);
  Until([&] { return proxy->pool().usable() == 1; });
  Run([] { return false; }, 700 * kMillisecond);
  EXPECT_EQ(proxy->pool().usable(), 1U);
  EXPECT_EQ(AskAndWait(api::Method::kRange, "k").body, "from 1");
  leader.Die();
  Until([&] { return proxy->pool().usable() == 0; });
  Run([] { return false; }, 700 * kMillisecond);
  EXPECT_EQ(proxy->pool().usable(), 0U);
  EXPECT_EQ(proxy->pool().cluster_id(), 77U);
  EXPECT_EQ(replaced_by, 0U) << "one of two upstreams is not most of them";
}

TEST_F(ProxyNodeTest, AnotherClusterAtTheUpstreamsAddressesIsToldOf) {
  Start({&leader, &follower, &learner});
  Replace(leader, 78);
  Replace(follower, 78);
  Run([] { return false; }, 700 * kMillisecond);
  EXPECT_EQ(replaced_by, 0U) << "one of its own is still there";
  learner.Die();
  Until([&] { return replaced_by != 0; });
  EXPECT_EQ(replaced_by, 78U);
  EXPECT_EQ(proxy->pool().usable(), 0U);
}

TEST_F(ProxyNodeTest, ALearnerThatWasLeftBehindDoesNotKeepItsClusterAlive) {
  Start({&leader, &follower, &learner});
  Replace(leader, 78);
  Replace(follower, 78);
  loop.Post([this] {
    learner.state.ready = false;
    learner.Say();
  });
  Until([&] { return replaced_by != 0; });
  EXPECT_EQ(replaced_by, 78U);
}

TEST_F(ProxyNodeTest, APoolDoesNotJoinTheFirstClusterThatAnswers) {
  FakeBackend& stranger = strangers.emplace_back(loop, 10, NodeRole::kVoter, 78);
  ProxyNode::Options options;
  options.pool.upstreams = {{"127.0.0.1", stranger.port}};
  StartWith(options);
  Until([&] { return proxy->pool().cluster_id() != 0; });
  EXPECT_EQ(proxy->pool().cluster_id(), 77U);
  EXPECT_EQ(proxy->pool().up(), 0U);
}

TEST_F(ProxyNodeTest, SilenceOfAllIsNoticedWithoutAWordFromAnyone) {
  silence_max = BackendTable::kSilenceMax;
  Start({&leader});
  ASSERT_TRUE(proxy->pool().HasLeader());
  bool noticed = false;
  proxy->SetOnChange([&] { noticed = noticed || !proxy->pool().HasLeader(); });
  Until([&] { return noticed; });
}

TEST_F(ProxyNodeTest, StrangersThatDisagreeReplaceNobody) {
  Start({&leader, &follower, &learner});
  Replace(leader, 78);
  Replace(follower, 79);
  Replace(learner, 80);
  Run([] { return false; }, 700 * kMillisecond);
  EXPECT_EQ(replaced_by, 0U);
}

TEST_F(ProxyNodeTest, ALargeAnswerComesInParts) {
  learner.reply = std::string(3U << 20, 'x');
  Start({&leader, &learner});
  Outcome& outcome = AskAndWait(api::Method::kRange, "k");
  EXPECT_EQ(outcome.total, 3U << 20);
  ASSERT_NE(outcome.source, nullptr);
  Until([&] { return outcome.Drain(); });
  EXPECT_EQ(outcome.body, learner.reply);
}

TEST_F(ProxyNodeTest, ANodeReachedByTwoAddressesHasOneConnection) {
  ProxyNode::Options options;
  options.pool.upstreams = {{"127.0.0.1", leader.port}, {"localhost", leader.port}};
  StartWith(options);
  Until([&] { return proxy->pool().usable() == 1 && proxy->pool().known() == 1; });
  Run([] { return false; }, 300 * kMillisecond);
  EXPECT_EQ(leader.server().connections(), 1U);
}

}  // namespace
}  // namespace coppice::proxy
