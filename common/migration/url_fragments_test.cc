#include "common/migration/url_fragments.h"

#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "common/base/control_entry.h"
#include "common/mvcc/store.h"
#include "common/replica/registry/registry_renewer.h"
#include "common/replica/version/cluster_version.h"

namespace coppice::migration {
namespace {

using replica::Registration;

constexpr char kFragments[] =
    "#namespaces=z=http://h:3,10:4,11=unix://s#scopes=0,77#reads=0,1:500000#zone=eu-west_1.A";

// A registration with both forms, as 0.17 logs it while its cluster version is 0.16.
Registration InBothForms() {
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
  node.namespace_urls = {{35, "http://h:3"}, {36, "http://h:4"}, {37, "unix://s"}};
  node.url_fragments = kFragments;
  return node;
}

// The same, as earlier releases log it.
Registration InFragmentsOnly() {
  Registration node = InBothForms();
  node.metrics_url += node.url_fragments;
  node.url_fragments.clear();
  node.zone.clear();
  node.read_defaults.clear();
  node.namespace_urls.clear();
  return node;
}

Registration Reread(const Registration& node) {
  std::string bytes;
  PutRegistration(bytes, node);
  Registration read;
  EXPECT_TRUE(ReadRegistration(bytes, read));
  return read;
}

TEST(UrlFragments, AreReadAloneOrBesideTheFields) {
  EXPECT_EQ(Reread(InFragmentsOnly()), InBothForms());
  EXPECT_EQ(Reread(InBothForms()), InBothForms());
}

TEST(UrlFragments, ThatAreMalformedStayInTheUrl) {
  for (const char* malformed :
       {"#zone=", "#zone=a b", "#reads=", "#reads=4", "#reads=0,", "#reads=1:", "#reads=1:x",
        "#reads=-1", "#scopes=1", "#namespaces=z", "#namespaces=z:1", "#namespaces=z=a,"}) {
    Registration node;
    node.metrics_url = malformed;
    EXPECT_EQ(Reread(node), node) << malformed;
  }
}

class FragmentsInRegistry : public testing::Test {
 protected:
  bool Apply(const std::string& payload) {
    std::vector<mvcc::MetaWrite> rows;
    return registry_.Apply(++index_, payload, rows).changed;
  }
  bool Join(const Registration& node) {
    return Apply(EncodeRegistryChange(replica::RegistryJoin{node}));
  }

  replica::Registry registry_;
  Index index_;
};

TEST_F(FragmentsInRegistry, AnEntryThatOnlyAddsUrlsKeepsTheRecordsVersion) {
  ASSERT_TRUE(Join(InFragmentsOnly()));
  Registration more = InBothForms();
  more.namespace_urls.push_back({38, "http://h:5"});
  ASSERT_TRUE(Join(more));
  EXPECT_EQ(registry_.Find(more.id)->registration, more);
  EXPECT_TRUE(Apply(EncodeRegistryChange(replica::RegistryExpire{more.id, 1})));
}

TEST_F(FragmentsInRegistry, ANodeRegistersAgainOnlyIfTheyLackSomething) {
  ASSERT_TRUE(Join(InFragmentsOnly()));
  Registration own = InBothForms();
  own.url_fragments.clear();
  replica::RegistryRenewer renewer(registry_);
  renewer.SetOwn(own);
  EXPECT_TRUE(renewer.Take(kSecond).joins.empty());

  own.namespace_urls.push_back({38, "http://h:5"});
  renewer.SetOwn(own);
  const replica::RenewBundle bundle = renewer.Take(kSecond);
  ASSERT_EQ(bundle.joins.size(), 1U);
  ASSERT_TRUE(Join(bundle.joins[0]));
  EXPECT_EQ(registry_.Find(own.id)->registration, own);
}

TEST(ControlEntries, KeepTheBytesThatAreInEveryLog) {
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
}  // namespace coppice::migration
