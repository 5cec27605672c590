#include "voter/bootstrap/srv_discovery.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <map>

namespace coppice::voter {
namespace {

struct SrvDiscovery : ::testing::Test {
  SrvDiscovery() {
    options.flags.name = "me";
    options.srv.domain = "db.test";
    options.advertise_peer_urls = {{"B.db.test.", 1}};
    records["_etcd-server._tcp.db.test"] = {{"b.db.test", 1}, {"a.db.test", 1}, {"a.db.test", 1}};
  }
  // The initial cluster, or the error. Only b.db.test has an address.
  std::string Discover() {
    NameService names;
    names.srv = [this](const std::string& name) { return records[name]; };
    names.addresses = [](const std::string& name) -> io::Resolved {
      if (name != "b.db.test" && name != "127.0.0.2") return MakeStatus(StatusCode::kNotFound, "");
      return std::vector{boost::asio::ip::make_address("127.0.0.2")};
    };
    const auto found = WithSrvCluster(options, names);
    if (!found.ok()) return found.status().ToString();
    std::string text;
    for (const auto& [name, url] : found->initial_cluster)
      text += name + "=" + url.ToString() + ",";
    return text;
  }

  VoterOptions options;
  std::map<std::string, std::vector<io::HostPort>> records;
};

TEST_F(SrvDiscovery, FindsItselfByNameOrAddressAndKeepsUnresolvedTargets) {
  EXPECT_EQ(Discover(), "me=http://b.db.test:1,a.db.test:1=http://a.db.test:1,");
  options.advertise_peer_urls = {{"127.0.0.2", 1}};
  EXPECT_EQ(Discover(), "me=http://b.db.test:1,a.db.test:1=http://a.db.test:1,");
  options.joins = true;
  EXPECT_EQ(Discover(), "me=http://127.0.0.2:1,a.db.test:1=http://a.db.test:1,");
}

TEST_F(SrvDiscovery, TheSchemeAndTheSuffixSelectTheService) {
  options.srv.suffix = "blue";
  options.advertise_peer_urls.front().tls = true;
  EXPECT_THAT(Discover(), ::testing::HasSubstr("_etcd-server-ssl-blue._tcp.db.test has 0 SRV"));
  records["_etcd-server-ssl-blue._tcp.db.test"] = {{"b.db.test", 1}};
  EXPECT_EQ(Discover(), "me=https://b.db.test:1,");
}

TEST_F(SrvDiscovery, RefusesWhatWouldSplitTheCluster) {
  options.advertise_peer_urls = {{"b.db.test", 2}};
  EXPECT_THAT(Discover(), ::testing::HasSubstr("0 SRV records of _etcd-server._tcp.db.test match"));
  records["_etcd-server-ssl._tcp.db.test"] = {{"c.db.test", 1}};
  EXPECT_THAT(Discover(), ::testing::HasSubstr("one scheme for all members"));
  options.initial_cluster.emplace_back("other", api::Url{"a.db.test", 1});
  EXPECT_THAT(Discover(), ::testing::HasSubstr("--initial-cluster is set too"));
}

TEST_F(SrvDiscovery, TargetsOutsideTheDomainNeedAPrivateCa) {
  options.advertise_peer_urls.front().tls = true;
  options.flags.tls.peer_filter = [](const std::string&) { return nullptr; };
  records.clear();
  records["_etcd-server-ssl._tcp.db.test"] = {{"b.db.test", 1}, {"otherdb.test", 1}};
  EXPECT_THAT(Discover(), ::testing::HasSubstr("otherdb.test is outside the domain"));
  options.flags.tls.peer.trusted_ca_file = "ca.crt";
  EXPECT_THAT(Discover(), ::testing::HasSubstr("=https://otherdb.test:1"));
}

}  // namespace
}  // namespace coppice::voter
