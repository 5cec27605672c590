#include "common/links/member_urls.h"

#include <gtest/gtest.h>

#include <deque>
#include <string>

#include "common/api/advertised_urls.h"
#include "common/api/metadata.h"
#include "coppice.pb.h"
#include "etcd/rpc.pb.h"

namespace coppice::links {
namespace {

constexpr char kHalfSecond[] = "consistency=bounded&max-staleness=500ms";
constexpr char kMinuteOld[] = "consistency=bounded&max-staleness=1m";
constexpr char kAnyAge[] = "consistency=serializable";

ListenerDefault DefaultOf(std::string_view query) {
  ListenerDefault consistency;
  EXPECT_TRUE(api::ParseListenerDefault(query, consistency).ok());
  return consistency;
}

class MemberUrlsTest : public testing::Test {
 protected:
  // `queries` is empty for a node that runs release 0.4.
  void Add(NodeRole role, std::vector<std::string> urls, const std::vector<const char*>& queries) {
    replica::Registration& node = nodes_.emplace_back();
    node.id = NodeId(nodes_.size());
    node.role = role;
    node.zone = zone_;
    node.client_urls = std::move(urls);
    for (const char* query : queries) node.read_defaults.push_back(DefaultOf(query));
    replica::SeparateNamespaces(node);
  }

  // Each member's URLs, ended by ";".
  std::string Listed(NodeRole tier, std::string_view query) {
    etcdserverpb::MemberListResponse list;
    std::vector<const replica::Registration*> nodes;
    for (const replica::Registration& node : nodes_) {
      nodes.push_back(&node);
      if (node.role != NodeRole::kVoter) continue;
      etcdserverpb::Member& member = *list.add_members();
      member.set_id(node.id.value());
      if (!node.client_urls.empty() || !node.namespace_urls.empty()) member.set_name("voter");
    }
    ListenerDefault wanted = DefaultOf(query);
    if (wanted.has_namespace() || wanted.syncs_in_zone) wanted.own_urls = {"own"};
    wanted.own_zone = zone_;
    ChooseClientUrls(nodes, tier, wanted, list);
    std::string text;
    for (const etcdserverpb::Member& member : list.members()) {
      for (const std::string& url : member.clienturls()) text += url + " ";
      text += ";";
    }
    return text;
  }

  std::deque<replica::Registration> nodes_;
  std::string zone_;  // of the nodes that are added next, and of the node that is asked
};

TEST_F(MemberUrlsTest, EachTierListsItsListenersWithTheSameDefaultAndBound) {
  Add(NodeRole::kVoter, {"v1", "v1b"}, {"", kHalfSecond});
  Add(NodeRole::kVoter, {"v2"}, {""});
  Add(NodeRole::kLearner, {"l1b", "l1"}, {kHalfSecond, ""});
  Add(NodeRole::kLearner, {"l2", "l2m"}, {"", kMinuteOld});
  Add(NodeRole::kProxy, {"lb", "p1b"}, {"", kHalfSecond});
  Add(NodeRole::kProxy, {"lb"}, {""});
  EXPECT_EQ(Listed(NodeRole::kVoter, ""), "v1 ;v2 ;");
  EXPECT_EQ(Listed(NodeRole::kVoter, kHalfSecond), "v1b ;v2 ;");
  EXPECT_EQ(Listed(NodeRole::kLearner, ""), "l1 l2 ;l1 l2 ;");
  EXPECT_EQ(Listed(NodeRole::kLearner, kHalfSecond), "l1b ;l1b ;");
  EXPECT_EQ(Listed(NodeRole::kLearner, kMinuteOld), "l2m ;l2m ;");
  EXPECT_EQ(Listed(NodeRole::kProxy, ""), "lb ;lb ;");
  EXPECT_EQ(Listed(NodeRole::kProxy, kHalfSecond), "p1b ;p1b ;");
}

TEST_F(MemberUrlsTest, AListenerGetsTheUrlsWithItsViaIfThereAreAny) {
  constexpr char kVia[] = "via=127.0.0.1";
  Add(NodeRole::kVoter, {"host1", "v1"}, {kVia, ""});
  Add(NodeRole::kVoter, {"v2"}, {""});
  Add(NodeRole::kProxy, {"host2", "p1", "p1s"}, {kVia, "", kAnyAge});
  EXPECT_EQ(Listed(NodeRole::kVoter, kVia), "host1 ;v2 ;");
  EXPECT_EQ(Listed(NodeRole::kVoter, ""), "v1 ;v2 ;");
  EXPECT_EQ(Listed(NodeRole::kProxy, kVia), "host2 ;host2 ;");
  EXPECT_EQ(Listed(NodeRole::kProxy, kHalfSecond), "p1 ;p1 ;");
  EXPECT_EQ(Listed(NodeRole::kProxy, "via=other"), "host2 p1 ;host2 p1 ;");

  for (const auto& [query, expected] :
       {std::pair{kVia, "host1 v2 host2 "}, std::pair{"", "v1 v2 p1 p1s "}}) {
    ClusterStatusResponse status;
    std::vector<const replica::Registration*> nodes;
    for (const replica::Registration& node : nodes_) {
      nodes.push_back(&node);
      coppice::Node& row = *status.add_nodes();
      row.set_id(node.id.value());
      for (const std::string& url : node.client_urls) row.add_client_urls(url);
    }
    ChooseClientUrls(nodes, DefaultOf(query), status);
    std::string text;
    for (const coppice::Node& row : status.nodes()) {
      for (const std::string& url : row.client_urls()) text += url + " ";
    }
    EXPECT_EQ(text, expected);
  }
}

TEST(ReadDefaultsOf, ViaClaimsAUrlThatHasAnotherListenersPort) {
  for (const std::string host : {"127.0.0.1", "[::1]", "localhost"}) {
    const auto advertised = api::ParseUrls("", "http://" + host + ":2379,http://0.0.0.0:2379");
    const auto listeners =
        api::ParseListenUrls("", "http://0.0.0.0:2379,http://0.0.0.0:2378?via=" + host);
    ASSERT_TRUE(advertised.ok() && listeners.ok()) << host;
    EXPECT_EQ(api::ReadDefaultsOf(*advertised, *listeners),
              (std::vector{DefaultOf("via=" + host), DefaultOf("")}));
  }
  ListenerDefault refused;
  for (const char* query : {"via=", "via=a&consistency=serializable", "via=a&prefix=b"}) {
    EXPECT_FALSE(api::ParseListenerDefault(query, refused).ok()) << query;
  }
}

TEST_F(MemberUrlsTest, AnUnadvertisedDefaultGetsStricterUrlsAndNeverWeakerOnes) {
  Add(NodeRole::kVoter, {"v1", "v1s"}, {"", kAnyAge});
  Add(NodeRole::kVoter, {}, {});  // has not started
  Add(NodeRole::kProxy, {"p1b", "p1s"}, {kHalfSecond, kAnyAge});
  EXPECT_EQ(Listed(NodeRole::kProxy, kMinuteOld), "p1b ;;");
  EXPECT_EQ(Listed(NodeRole::kProxy, "consistency=leased"), "v1 ;;");
}

TEST_F(MemberUrlsTest, ADefaultWithPrefixesIsNeverReplacedByOneForOtherKeys) {
  const char* const of_a = "consistency=serializable&prefix=a";
  const char* const of_b = "consistency=serializable&prefix=b";
  Add(NodeRole::kVoter, {"v1"}, {""});
  Add(NodeRole::kProxy, {"p", "pa", "ph"}, {"", of_a, kHalfSecond});
  EXPECT_EQ(Listed(NodeRole::kProxy, ""), "p ;");
  EXPECT_EQ(Listed(NodeRole::kProxy, of_a), "pa ;");
  EXPECT_EQ(Listed(NodeRole::kProxy, of_b), "p ;");
  EXPECT_EQ(Listed(NodeRole::kProxy, kAnyAge), "p pa ph ;");
  const std::vector<api::ListenUrl> one_port = {{{"a", 1}, DefaultOf(of_a)},
                                                {{"b", 1}, DefaultOf(of_b)}};
  EXPECT_EQ(api::ReadDefaultsOf({{"c", 1}}, one_port).at(0), DefaultOf(kAnyAge));
}

TEST_F(MemberUrlsTest, AStoredNodeWithoutDefaultsIsListedOnlyIfItHasOneUrl) {
  Add(NodeRole::kVoter, {"v1"}, {});
  Add(NodeRole::kProxy, {"p1", "p1b"}, {"", kHalfSecond});
  Add(NodeRole::kProxy, {"p2", "p2b"}, {});
  Add(NodeRole::kProxy, {"p3"}, {});
  Add(NodeRole::kProxy, {"p4x", "p4y", "p4z"}, {});
  EXPECT_EQ(Listed(NodeRole::kVoter, ""), "v1 ;");
  EXPECT_EQ(Listed(NodeRole::kProxy, ""), "p1 p3 ;");
  EXPECT_EQ(Listed(NodeRole::kProxy, kHalfSecond), "p1b ;");
}

TEST_F(MemberUrlsTest, ANamespaceListsItsOwnKindOrItselfAndNoOtherListsIt) {
  Add(NodeRole::kVoter, {"v1", "v1a"}, {"", "namespace=a"});
  Add(NodeRole::kVoter, {"v2"}, {""});
  Add(NodeRole::kLearner, {"l1a"}, {"namespace=a"});
  Add(NodeRole::kProxy, {"p1a", "p1b"}, {"namespace=a", "namespace=b"});
  Add(NodeRole::kProxy, {"p2a", "p2x"}, {"namespace=a", "namespace=a&consistency=serializable"});
  EXPECT_EQ(Listed(NodeRole::kProxy, "namespace=a"), "p1a p2a ;p1a p2a ;");
  EXPECT_EQ(Listed(NodeRole::kProxy, "namespace=b"), "p1b ;p1b ;");
  EXPECT_EQ(Listed(NodeRole::kProxy, "namespace=a&consistency=leased"), "own ;own ;");
  EXPECT_EQ(Listed(NodeRole::kLearner, "namespace=b"), "own ;own ;");
  EXPECT_EQ(Listed(NodeRole::kVoter, "namespace=a"), "v1a ;;");
  EXPECT_EQ(Listed(NodeRole::kVoter, "namespace=b"), "own ;own ;");
  for (const NodeRole tier : {NodeRole::kVoter, NodeRole::kLearner, NodeRole::kProxy}) {
    EXPECT_EQ(Listed(tier, ""), "v1 ;v2 ;");
    EXPECT_EQ(Listed(tier, kAnyAge), "v1 ;v2 ;");
  }
}

TEST_F(MemberUrlsTest, ClientsKeepTheirKindOfWatchStart) {
  Add(NodeRole::kVoter, {"v1"}, {""});
  Add(NodeRole::kProxy, {"p1", "p1w"}, {"", "watch-start=local"});
  Add(NodeRole::kProxy, {"p2w"}, {"watch-start=local"});
  EXPECT_EQ(Listed(NodeRole::kProxy, ""), "p1 ;");
  EXPECT_EQ(Listed(NodeRole::kProxy, "watch-start=local"), "p1w p2w ;");
}

TEST_F(MemberUrlsTest, SyncZoneListsTheSameListenersOfItsZone) {
  const char* const inside = "sync=zone&namespace=a";
  Add(NodeRole::kVoter, {"v1"}, {""});
  Add(NodeRole::kProxy, {"nowhere"}, {""});
  zone_ = "east";
  Add(NodeRole::kProxy, {"e", "ez", "en"}, {"", "sync=zone", inside});
  zone_ = "west";
  Add(NodeRole::kProxy, {"w1", "w1z", "w1n"}, {"", "sync=zone", inside});
  Add(NodeRole::kProxy, {"w2z", "w2s"}, {"sync=zone", "sync=zone&consistency=serializable"});
  Add(NodeRole::kLearner, {"lz"}, {"sync=zone"});
  EXPECT_EQ(Listed(NodeRole::kProxy, "sync=zone"), "w1z w2z ;");
  EXPECT_EQ(Listed(NodeRole::kProxy, "sync=zone&consistency=serializable"), "w2s ;");
  EXPECT_EQ(Listed(NodeRole::kProxy, inside), "w1n ;");
  EXPECT_EQ(Listed(NodeRole::kLearner, "sync=zone"), "lz ;");
  EXPECT_EQ(Listed(NodeRole::kProxy, ""), "e nowhere w1 ;");
}

TEST_F(MemberUrlsTest, SyncZoneListsItsOwnUrlsWhileItIsNotRegistered) {
  zone_ = "east";
  Add(NodeRole::kVoter, {"v1"}, {""});
  Add(NodeRole::kProxy, {"ez", "en"}, {"sync=zone", "sync=zone&namespace=a"});
  zone_ = "west";
  Add(NodeRole::kProxy, {"w"}, {""});
  EXPECT_EQ(Listed(NodeRole::kProxy, "sync=zone"), "own ;");
  EXPECT_EQ(Listed(NodeRole::kProxy, "sync=zone&namespace=a"), "own ;");
}

TEST(AdvertisedUrls, OwnUrlsHaveTheListenersOptions) {
  const ListenerDefault zonal = DefaultOf("sync=zone&via=lb");
  const std::vector<api::ListenUrl> listeners = {
      {{"h", 1}, {}}, {{"h", 2}, DefaultOf("sync=zone&consistency=leased")}, {{"h", 3}, zonal}};
  EXPECT_EQ(api::OwnUrlsOf(zonal, {{"lb", 1}, {"h", 1}, {"h", 2}}, listeners, "host"),
            std::vector<std::string>{"http://lb:1"});
}

TEST(AdvertisedUrls, MustLeaveNoDoubtAboutTheirNamespace) {
  const ListenerDefault inside = DefaultOf("namespace=a");
  const std::vector<api::ListenUrl> two = {{{"0.0.0.0", 1}, {}}, {{"0.0.0.0", 2}, inside}};
  EXPECT_TRUE(api::CheckAdvertisedUrls({}, two).ok());
  EXPECT_TRUE(api::CheckAdvertisedUrls({{"h", 1}}, two).ok());
  EXPECT_TRUE(api::CheckAdvertisedUrls({{"lb", 80}, {"lb", 81}}, two).ok());
  EXPECT_TRUE(api::CheckAdvertisedUrls({{"lb", 80}, {"lb", 81}}, {two[1]}).ok());
  EXPECT_FALSE(api::CheckAdvertisedUrls({{"lb", 80}}, two).ok());
  EXPECT_FALSE(api::CheckAdvertisedUrls({{"h", 1}, {"h", 2}, {"lb", 80}}, two).ok());
  EXPECT_FALSE(api::CheckAdvertisedUrls({{"h", 1}}, {{{"a", 1}, {}}, {{"b", 1}, inside}}).ok());
  using Urls = std::vector<std::string>;
  EXPECT_EQ(api::OwnUrlsOf(inside, {}, two, "host"), Urls{"http://host:2"});
  EXPECT_EQ(api::OwnUrlsOf(inside, {{"h", 1}}, two, "host"), Urls{"http://h:2"});
  EXPECT_EQ(api::OwnUrlsOf(inside, {{"lb", 80}, {"lb", 81}}, two, "host"), Urls{"http://lb:81"});
}

TEST(ReadDefaultsOf, MatchesByAddressThenByPortThenInOrder) {
  const ListenerDefault strict{};
  const ListenerDefault loose = DefaultOf(kHalfSecond);
  using Defaults = std::vector<ListenerDefault>;
  const std::vector<api::ListenUrl> two = {{{"0.0.0.0", 1}, strict}, {{"0.0.0.0", 2}, loose}};
  EXPECT_EQ(api::ReadDefaultsOf({}, two), (Defaults{strict, loose}));
  EXPECT_EQ(api::ReadDefaultsOf({{"h", 2}, {"h", 1}}, two), (Defaults{loose, strict}));
  EXPECT_EQ(api::ReadDefaultsOf({{"lb", 80}, {"lb", 81}}, two), (Defaults{strict, loose}));
  EXPECT_EQ(api::ReadDefaultsOf({{"lb", 80}, {"h", 1}}, two), (Defaults{loose, strict}));
  EXPECT_EQ(api::ReadDefaultsOf({{"h", 1}, {"h", 2}, {"lb", 80}}, two),
            (Defaults{strict, loose, loose}));
  const std::vector<api::ListenUrl> one_port = {{{"a", 1}, strict}, {{"b", 1}, loose}};
  EXPECT_EQ(api::ReadDefaultsOf({{"a", 1}, {"c", 1}}, one_port), (Defaults{strict, loose}));
}

}  // namespace
}  // namespace coppice::links
