#include "proxy/pool/pool.h"

#include <gtest/gtest.h>

#include <set>
#include <string>
#include <vector>

#include "common/base/rng.h"
#include "common/mvcc/store.h"
#include "proxy/testing/proxy_node_fixture.h"
#include "proxy/testing/timed_cluster.h"

namespace coppice::proxy {
namespace {

class PoolTest : public ProxyNodeTest {
 protected:
  // One learner is few, and what is not used goes soon.
  PoolTest() {
    connections = {.all_max = 1, .first = 1, .spare = 0, .unused_for = 300 * kMillisecond};
  }

  // Every node says that these learners are registered.
  void Register(const std::vector<FakeBackend*>& learners) {
    for (const FakeBackend* backend : learners) {
      replica::Registration registration;
      registration.id = backend->state.id;
      registration.name = "l" + std::to_string(registration.id.value());
      registration.peer_urls = {"http://127.0.0.1:" + std::to_string(backend->port)};
      std::vector<mvcc::MetaWrite> writes;
      const std::string join = EncodeRegistryChange(replica::RegistryJoin{registration});
      ASSERT_TRUE(registry.Apply(Index(registry.version() + 1), join, writes).changed);
    }
    loop.Post([this] {
      for (FakeBackend* backend : All()) backend->SayRegistry(registry);
    });
  }
  std::vector<FakeBackend*> Followed() {
    std::vector<FakeBackend*> followed;
    for (FakeBackend* backend : All()) {
      if (backend->registry_followers() > 0) followed.push_back(backend);
    }
    return followed;
  }

  replica::Registry registry;
};

TEST_F(PoolTest, ALearnerThatRegistersIsUsed) {
  Start({&leader});
  EXPECT_EQ(AskAndWait(api::Method::kRange, "k").body, "from 1");
  Register({&learner});
  Until([&] { return proxy->pool().usable() == 2; });
  EXPECT_EQ(AskAndWait(api::Method::kRange, "k").body, "from 8");
}

TEST_F(PoolTest, OneConnectionAtATimeBringsTheRegistry) {
  Start(All());
  Until([&] { return Followed().size() == 1; });
  FakeBackend* const first = Followed().front();
  first->Die();
  Until([&] { return Followed().size() == 1 && Followed().front() != first; });
  Register({&learner});
  Until([&] { return proxy->pool().registry().version() == 1; });
}

TEST_F(PoolTest, AnotherLearnerServesReadsWhileTheFirstHasNoRoom) {
  learner.state.reads_max = leader.state.reads_max = 1;
  learner.answer = leader.answer = FakeBackend::Answer::kHold;
  Start({&leader});
  Register({&learner, &other_learner});
  Until([&] { return proxy->pool().usable() == 2; });
  Ask(api::Method::kRange, "a");
  Until([&] { return learner.held() == 1; });
  EXPECT_EQ(other_learner.greeted, 0);
  Ask(api::Method::kRange, "b");
  Ask(api::Method::kRange, "c");
  Until([&] { return outcomes.back().answers == 1; });
  EXPECT_EQ(outcomes.back().body, "from 9");
  loop.Post([&] {
    learner.AnswerHeld();
    leader.AnswerHeld();
  });
  Until([&] { return other_learner.server().connections() == 0; });
  EXPECT_EQ(other_learner.greeted, 1);
  EXPECT_EQ(learner.server().connections(), 1U);
}

TEST_F(PoolTest, ALearnerIsDialedForAWatchAndKeptWhileItHasWatches) {
  Start({&leader});
  NotedEvents events;
  proxy->pool().SetWatches(&events);
  Register({&learner, &other_learner});
  Until([&] { return proxy->pool().usable() == 2; });
  std::uint64_t range = 1;
  while (Mix64(range ^ 8) > Mix64(range ^ 9)) ++range;
  Pool::WatchHome home;
  const auto look = [&] {
    home = proxy->pool().FindWatchHome(range, {}, /*served=*/false);
    return home.backend.has_value();
  };
  EXPECT_FALSE(look());
  EXPECT_TRUE(home.chosen && home.wait);
  Until(look);
  const std::uint64_t connection = proxy->pool().ConnectionOf(*home.backend)->id();
  events.watched.insert(connection);
  Run([] { return false; }, 700 * kMillisecond);
  EXPECT_EQ(other_learner.server().connections(), 1U);
  events.watched.clear();
  Until([&] { return other_learner.server().connections() == 0; });
  proxy->pool().SetWatches(nullptr);
}

class ProxyStartTest : public TimedClusterTest {
 protected:
  void StartWithUpstreams(const std::vector<std::uint16_t>& ports) {
    for (const std::uint16_t port : ports) options.pool.upstreams.push_back({"node", port});
    proxy = std::make_unique<ProxyNode>(network.loop(), network, options);
    proxy->Start();
    proxy->pool().Follow({77});
  }
  Micros RunUntilReady() {
    const Time start = network.Now();
    while (!proxy->ready() && network.Now() < start + 10 * kSecond) network.RunFor(50);
    return network.Now() - start;
  }
};

TEST_F(ProxyStartTest, AReadyProxyKnowsTheLearners) {
  AddLearner();
  Register();
  StartWithUpstreams({1});
  EXPECT_LT(RunUntilReady(), 10 * kMillisecond);
  EXPECT_NE(proxy->pool().registry().Find(NodeId(4)), nullptr);
}

TEST_F(ProxyStartTest, AnOldRegistryAtTheNearestNodeNeitherCountsNorDelays) {
  Register();
  const replica::Registry old = registry;
  TimedNode& stale = AddLearner();
  AddLearner();
  Register();
  stale.SetRegistry(old);
  stale.state.ready = false;
  Node(1).host.round_trip = 2 * kMillisecond;
  StartWithUpstreams({4, 1});
  EXPECT_LT(RunUntilReady(), 50 * kMillisecond);
  EXPECT_NE(proxy->pool().registry().Find(NodeId(5)), nullptr);
}

TEST_F(ProxyStartTest, AnEmptyRegistryIsNotWaitedFor) {
  StartWithUpstreams({1});
  EXPECT_LT(RunUntilReady(), 10 * kMillisecond);
}

TEST_F(ProxyStartTest, ALearnerAloneMakesItReady) {
  AddLearner();
  Register();
  for (std::size_t voter = 1; voter <= 3; ++voter) Node(voter).StopFor(60 * kSecond);
  StartWithUpstreams({1, 4});
  EXPECT_LT(RunUntilReady(), 10 * kMillisecond);
}

TEST_F(ProxyStartTest, ProxiesDoNotStayWithTheFirstSourceOfTheRegistry) {
  Register();
  std::set<NodeId> sources;
  for (options.seed = 1; options.seed <= 20; ++options.seed) {
    options.pool.upstreams.clear();
    StartWithUpstreams({1});
    network.RunFor(2 * kSecond);
    for (const TimedNode& node : nodes) {
      if (node.registry_followers() > 0) sources.insert(node.state.id);
    }
  }
  EXPECT_EQ(sources.size(), 3U);
}

TEST_F(TimedClusterTest, SlowVotersMakeProgressButStalledOnesDoNot) {
  for (TimedNode& node : nodes) node.state.staleness = 5 * kSecond;
  Start();
  EXPECT_TRUE(proxy->pool().AnyMakesProgress());
  for (TimedNode& node : nodes) node.state.ready = false;
  network.RunFor(kSecond);
  EXPECT_FALSE(proxy->pool().AnyMakesProgress());
}

}  // namespace
}  // namespace coppice::proxy
