#include "common/compat/url_fragments.h"

#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "common/base/coding.h"
#include "common/base/control_entry.h"
#include "common/mvcc/store.h"
#include "common/replica/registry/registry_keeper.h"
#include "common/replica/replica_wire.h"
#include "common/replica/version/cluster_version.h"

namespace coppice::compat {
namespace {

using replica::Registration;

Registration Proxy(std::uint64_t namespaces) {
  Registration node;
  node.id = NodeId(1);
  node.name = "p1";
  node.client_urls = {"http://h:1", "http://h:2"};
  node.metrics_url = "http://h:9";
  node.zone = "eu-west_1.A";
  node.read_defaults.resize(2);
  node.read_defaults[1].mode = ReadMode::kBounded;
  node.read_defaults[1].max_staleness = 500 * kMillisecond;
  node.read_defaults[1].scope = 77;
  for (std::uint64_t i = 0; i < namespaces; ++i) {
    node.namespace_urls.push_back({35 + i, "http://h:" + std::to_string(3 + i)});
  }
  return node;
}

// What remains of a registration that 0.16 has stored or relayed: fields 1 to 9.
Registration AfterPreviousRelease(const Registration& node) {
  std::string sent;
  std::string kept;
  PutRegistration(sent, node);
  EXPECT_TRUE(VisitFields(sent, [&](std::uint32_t field, std::uint64_t number, auto bytes) {
    if (field <= 9)
      bytes.empty() ? PutIntField(kept, field, number) : PutBytesField(kept, field, bytes);
    return true;
  }));
  Registration read;
  EXPECT_TRUE(ReadRegistration(kept, read));
  return read;
}

Registration SentTo(MinorVersion version, const Registration& node) {
  replica::RenewBundle bundle;
  EXPECT_TRUE(DecodeRenewBundle(EncodeRenewBundleFor(version, {{}, {node}}), bundle));
  return bundle.joins.at(0);
}

TEST(UrlFragments, CarryTheNewFieldsThroughThePreviousRelease) {
  Registration node = Proxy(2);
  node.namespace_urls.push_back({37, "unix://s"});
  EXPECT_EQ(SentTo(kOwnVersion, node), node);
  const Registration sent = SentTo(kPreviousVersion, node);
  node.url_fragments =
      "#namespaces=z=http://h:3,10:4,11=unix://s#scopes=0,77#reads=0,1:500000#zone=eu-west_1.A";
  EXPECT_EQ(sent, node);
  EXPECT_EQ(AfterPreviousRelease(sent), node);
}

TEST(UrlFragments, HaveOnlyTheUrlsThatFit) {
  const Registration sent = SentTo(kPreviousVersion, Proxy(500));
  EXPECT_EQ(sent.namespace_urls.size(), 500U);
  EXPECT_EQ(CheckRegistration(sent), "");
  const Registration kept = AfterPreviousRelease(sent);
  EXPECT_GE(kept.namespace_urls.size(), 20U);
  EXPECT_EQ(kept.namespace_urls, Proxy(kept.namespace_urls.size()).namespace_urls);
  EXPECT_EQ(kept.zone, sent.zone);
}

TEST(UrlFragments, ThatAreMalformedStayInTheUrl) {
  for (const char* malformed :
       {"#zone=", "#zone=a b", "#reads=", "#reads=4", "#reads=0,", "#reads=1:", "#reads=1:x",
        "#reads=-1", "#scopes=1", "#namespaces=z", "#namespaces=z:1", "#namespaces=z=a,"}) {
    Registration node;
    node.metrics_url = malformed;
    EXPECT_EQ(AfterPreviousRelease(node), node) << malformed;
  }
}

class FragmentsInRegistry : public testing::Test {
 protected:
  FragmentsInRegistry() { keeper_.BecomeLeader(now_); }

  // These return the number of entries that the leader has logged.
  std::size_t Join(const Registration& node) {
    keeper_.Received(now_ += kSecond, {{}, {node}}, proposed_);
    return Apply();
  }
  std::size_t SetVersion(MinorVersion version) {
    keeper_.SetClusterVersion(now_ += kSecond, version, proposed_);
    return Apply();
  }
  std::size_t Apply() {
    std::vector<mvcc::MetaWrite> rows;
    for (const std::string& payload : proposed_) registry_.Apply(++index_, payload, rows);
    return std::exchange(proposed_, {}).size();
  }
  const replica::Registry::Node& Record() const { return *registry_.Find(NodeId(1)); }

  replica::Registry registry_;
  replica::RegistryKeeper keeper_{registry_};
  std::vector<std::string> proposed_;
  Time now_ = kSecond;
  Index index_;
};

TEST_F(FragmentsInRegistry, FollowTheClusterVersionWithoutTheNodesHelp) {
  SetVersion(kOwnVersion);
  Join(Proxy(500));
  EXPECT_EQ(Record().registration, Proxy(500));
  replica::RegistryRenewer renewer(registry_);
  renewer.SetOwn(Proxy(500));

  EXPECT_EQ(SetVersion(kPreviousVersion), 1U);
  EXPECT_EQ(Record().registration, SentTo(kPreviousVersion, Proxy(500)));
  EXPECT_EQ(SetVersion(kPreviousVersion), 0U);
  EXPECT_TRUE(renewer.Take(now_).joins.empty());

  EXPECT_EQ(SetVersion(kOwnVersion), 1U);
  EXPECT_EQ(Record().registration, Proxy(500));
}

TEST_F(FragmentsInRegistry, ManyLargeRecordsAreConvertedInSteps) {
  SetVersion(kOwnVersion);
  for (std::uint64_t id = 1; id <= 41; ++id) {
    Registration node = Proxy(id <= 40 ? 1024 : 0);
    node.id = NodeId(id);
    node.name = std::to_string(id);
    ASSERT_EQ(Join(node), 1U);
  }
  EXPECT_EQ(SetVersion(kPreviousVersion), 33U) << "32 large ones, and the small one";
  EXPECT_EQ(SetVersion(kPreviousVersion), 8U);
  EXPECT_EQ(SetVersion(kPreviousVersion), 0U);
}

TEST_F(FragmentsInRegistry, UrlsThatARelayDroppedReturnAfterTheUpgrade) {
  EXPECT_EQ(Join(AfterPreviousRelease(SentTo(kPreviousVersion, Proxy(500)))), 1U);
  EXPECT_EQ(Join(Proxy(500)), 0U) << "0.16 would apply it as no change";
  EXPECT_EQ(SetVersion(kOwnVersion), 1U);
  const std::uint64_t version = Record().version;
  EXPECT_EQ(Join(Proxy(500)), 1U);
  EXPECT_EQ(Record().registration, Proxy(500));
  EXPECT_EQ(Record().version, version) << "as after a replay by 0.16, which must take the expiry";
}

TEST_F(FragmentsInRegistry, AnUpgradedNodeTakesItsNameAtOnceAlthoughItHasMoreUrls) {
  Join(AfterPreviousRelease(SentTo(kPreviousVersion, Proxy(500))));
  Registration restarted = Proxy(500);
  restarted.id = NodeId(2);
  restarted.boot = 1;
  Registration elsewhere = restarted;
  elsewhere.namespace_urls[1].url = "http://other:4";
  EXPECT_EQ(Join(elsewhere), 0U);
  EXPECT_EQ(Join(restarted), 1U);
}

TEST(ControlEntries, KeepTheBytesThatThePreviousReleaseLogs) {
  using namespace std::string_literals;
  const std::string complete = EncodeClusterVersion(replica::ClusterVersion{Term(3)});
  EXPECT_EQ(complete, "\x12\2\x10\1\x22\x10\3\0\0\0\0\0\0\0\1\0\0\0\0\0\0\0"s);
  EXPECT_EQ(ControlKindOf(complete), ControlKind::kClusterVersion);
  const std::string delta = replica::EncodeVersionDelta({{NodeId(5), replica::NodeVersion{16}}});
  EXPECT_EQ(delta, "\x12\2\x10\1\x3a\x0b\5\0\0\0\0\0\0\0\x10\0\1"s);
  EXPECT_EQ(ControlKindOf(delta), ControlKind::kVersionDelta);
  EXPECT_EQ(ControlKindOf(EncodeRegistryChange(replica::RegistryExpire{NodeId(1), 1})),
            ControlKind::kRegistryChange);
}

}  // namespace
}  // namespace coppice::compat
