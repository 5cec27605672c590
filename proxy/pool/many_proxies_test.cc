#include <gtest/gtest.h>

#include <algorithm>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "etcd/rpc.pb.h"
#include "proxy/testing/timed_cluster.h"

namespace coppice::proxy {
namespace {

// The proxy is the first of a hundred.
class ManyProxiesTest : public TimedClusterTest {
 protected:
  static constexpr std::uint64_t kSelf = 1000;
  static constexpr int kProxies = 100;

  ManyProxiesTest() {
    network.proxy_hello().role = NodeRole::kProxy;
    network.proxy_hello().node_id = kSelf;
    options.pool.self = NodeId(kSelf);
    for (int i = 0; i < kProxies; ++i) RegisterProxy(kSelf + i);
    etcdserverpb::MemberListResponse list;
    list.add_members()->set_id(1);
    list.mutable_members(0)->set_name("1");
    for (TimedNode& node : nodes) {
      node.crowded = true;
      node.reply = list.SerializeAsString();
    }
  }

  void RegisterProxy(std::uint64_t id) {
    replica::Registration registration;
    registration.id = NodeId(id);
    registration.name = "p" + std::to_string(id);
    registration.role = NodeRole::kProxy;
    registration.client_urls = {"http://" + registration.name + ":2379"};
    std::vector<mvcc::MetaWrite> writes;
    registry.Apply(Index(registry.version() + 1),
                   EncodeRegistryChange(replica::RegistryJoin{registration}), writes);
  }
  int ListedUrls() {
    api::Request request;
    request.method = api::Method::kMemberList;
    request.listener_default = &listener;
    Outcome& outcome = outcomes.emplace_back();
    proxy->Serve(request, std::make_unique<NotingReplier>(outcome));
    while (outcome.answers == 0) network.RunFor(kMillisecond);
    etcdserverpb::MemberListResponse list;
    EXPECT_TRUE(outcome.status.ok() && list.ParseFromString(outcome.body)) << outcome.status;
    return list.members().empty() ? 0 : list.members(0).clienturls_size();
  }
  const Backend& Row(std::uint64_t id) {
    const BackendTable& table = proxy->pool().table();
    return table[*table.First([id](const Backend& each) { return each.state.id == NodeId(id); })];
  }
  // Counts the leader's statuses, while it must stay in good health.
  std::size_t StatusesIn(Micros duration) {
    std::set<Time> heard;
    const Time start = network.Now();
    while (network.Now() < start + duration) {
      network.RunFor(10 * kMillisecond);
      if (Row(1).heard_at > start) heard.insert(Row(1).heard_at / (50 * kMillisecond));
      EXPECT_TRUE(Row(1).serves() && Row(1).knows_leader());
    }
    return heard.size();
  }
  void RunUntilLeaderReports() {
    for (const Time last = Row(1).heard_at; Row(1).heard_at < last + 50 * kMillisecond;) {
      network.RunFor(kMillisecond);
    }
  }

  ListenerDefault listener;
};

TEST_F(ManyProxiesTest, MemberListFetchesTheOthers) {
  Start();
  EXPECT_TRUE(proxy->ready());
  EXPECT_EQ(proxy->pool().registry().proxies(), 1U);
  EXPECT_EQ(ListedUrls(), kProxies);
  RegisterProxy(5000);
  Register();
  network.RunFor(10 * kMillisecond);
  EXPECT_EQ(ListedUrls(), kProxies + 1);
}

TEST_F(ManyProxiesTest, MemberListDoesNotDependOnAHungSource) {
  Start();
  const auto source =
      std::ranges::find_if(nodes, [](const auto& node) { return node.registry_followers() > 0; });
  for (TimedNode& node : nodes) node.state.leader = NodeId(source->state.id.value() % 3 + 1);
  network.RunFor(3 * kSecond);
  source->StopFor(60 * kSecond);
  EXPECT_EQ(ListedUrls(), kProxies);
}

TEST_F(ManyProxiesTest, WatchesStayWhereTheyAreWhileTheListIsFetched) {
  Start();
  NotedEvents events;
  proxy->pool().SetWatches(&events);
  network.RunFor(kSecond);
  const std::size_t place = proxy->pool().watch_place();
  EXPECT_NE(place, 0U) << "a hash, although its name is the first";
  ListedUrls();
  network.RunFor(kSecond);
  EXPECT_EQ(proxy->pool().watch_place(), place);
  proxy->pool().SetWatches(nullptr);
}

TEST_F(ManyProxiesTest, AnIdleConnectionGetsAStatusEveryTwoSeconds) {
  Start();
  EXPECT_EQ(StatusesIn(10 * kSecond), 5U);
}

TEST_F(ManyProxiesTest, ARestingLoopFindsAHungBackendSilentAfterASecond) {
  for (TimedNode& node : nodes) node.crowded = false;
  Start();
  Pool& pool = proxy->pool();
  pool.ticker().RestWhile([&pool] { return pool.Calm(); });
  network.RunFor(3 * kSecond);
  RunUntilLeaderReports();
  ASSERT_TRUE(pool.Calm());
  Node(1).StopFor(60 * kSecond);
  network.RunFor(900 * kMillisecond);
  EXPECT_TRUE(Row(1).serves());
  network.RunFor(250 * kMillisecond);
  EXPECT_FALSE(Row(1).serves());
  EXPECT_FALSE(pool.Calm());
}

TEST_F(ManyProxiesTest, AnUnansweredRequestBringsOneEveryTick) {
  Start();
  Node(1).cost = 3 * kSecond;
  Ask(api::Method::kPut, "k");
  EXPECT_GE(StatusesIn(2 * kSecond), 19U);
}

TEST_F(ManyProxiesTest, AHungBackendIsSilentASecondAfterItsFirstRequest) {
  Start();
  RunUntilLeaderReports();
  Node(1).StopFor(60 * kSecond);
  network.RunFor(300 * kMillisecond);
  Ask(api::Method::kPut, "k");
  network.RunFor(1100 * kMillisecond);
  EXPECT_TRUE(Row(1).silent);
}

TEST_F(ManyProxiesTest, AHungIdleBackendStopsCountingAfterThreeSeconds) {
  Start();
  RunUntilLeaderReports();
  Node(1).StopFor(60 * kSecond);
  network.RunFor(2700 * kMillisecond);
  EXPECT_TRUE(Row(1).silent);
  network.RunFor(500 * kMillisecond);
  EXPECT_FALSE(Row(1).heard_lately());
}

TEST_F(ManyProxiesTest, TheProxysOwnPauseIsNobodysSilence) {
  for (TimedNode& node : nodes) node.crowded = false;
  Start();
  Node(1).StopFor(60 * kSecond);
  network.Freeze(2 * kSecond);
  network.RunFor(10 * kMillisecond);
  EXPECT_FALSE(Row(1).silent);
  network.RunFor(1100 * kMillisecond);
  EXPECT_TRUE(Row(1).silent);
}

}  // namespace
}  // namespace coppice::proxy
