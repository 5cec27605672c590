#include "common/process/srv_peers.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <atomic>
#include <map>
#include <thread>

namespace coppice::process {
namespace {

struct SrvUpstreams : ::testing::Test {
  // The URLs, or the error.
  std::string Discover(const std::vector<api::Url>& own = {}) {
    if (const Status opened = OpenTlsForUpstreams(flags, srv, {}, own); !opened.ok()) {
      return opened.ToString();
    }
    const auto urls =
        LookUpUpstreams(srv, flags.tls, [this](const std::string& name) { return records[name]; });
    if (!urls.ok()) return urls.status().ToString();
    std::string text;
    for (const api::Url& url : *urls) text += url.ToString() + ",";
    return text;
  }

  CommonFlags flags;
  SrvRecords srv{"db.test", ""};
  std::map<std::string, std::vector<io::HostPort>> records = {
      {"_etcd-server._tcp.db.test", {{"b.db.test", 1}, {"a.db.test", 1}, {"c.db.test", 0}}}};
};

TEST_F(SrvUpstreams, AreTheRecordsThatCanBeDialed) {
  EXPECT_EQ(Discover(), "http://a.db.test:1,http://b.db.test:1,");
  srv.suffix = "blue";
  EXPECT_THAT(Discover(), ::testing::HasSubstr("_etcd-server-blue._tcp.db.test has no usable"));
  records["_etcd-server-ssl-blue._tcp.db.test"] = {{"a.db.test", 1}};
  EXPECT_THAT(Discover(), ::testing::HasSubstr("this node has no --peer-cert-file"));
}

TEST_F(SrvUpstreams, PlainRecordsDoNotTurnTlsOff) {
  flags.tls.peer_is_made = true;
  EXPECT_THAT(Discover(), ::testing::HasSubstr("DNS cannot turn off"));
  records["_etcd-server-ssl._tcp.db.test"] = {{"d.db.test", 2}};
  flags.tls = {};  // It can be opened only once.
  flags.tls.peer_is_made = true;
  EXPECT_EQ(Discover(), "https://d.db.test:2,");
}

TEST_F(SrvUpstreams, IncompleteTlsFlagsAreRefused) {
  EXPECT_THAT(Discover({{"localhost", 1, true}}), ::testing::HasSubstr("needs --peer-cert-file"));
  flags.tls.peer.trusted_ca_file = "ca.crt";
  EXPECT_THAT(Discover(), ::testing::HasSubstr("needs --peer-cert-file"));
}

TEST_F(SrvUpstreams, AWatchReportsEachChangeOnceAndIgnoresAFailedLookUp) {
  // The answers are port 1, two failures, and then port 2.
  const auto asked = std::make_shared<std::atomic<int>>(0);
  const auto look_up = [asked](const std::string&) -> StatusOr<std::vector<io::HostPort>> {
    const int before = (*asked)++;
    if (before == 1 || before == 2) return MakeStatus(StatusCode::kUnavailable, "no answer");
    return std::vector<io::HostPort>{{"a.db.test", static_cast<std::uint16_t>(before > 0 ? 2 : 1)}};
  };
  ASSERT_TRUE(OpenTlsForUpstreams(flags, srv, {}, {}).ok());
  std::vector<api::Url> upstreams = {*api::ParseUrl("test", "http://a.db.test:1")};
  const LookAgain look_again = WatchUpstreams(srv, flags.tls, look_up, upstreams);
  std::vector<std::string> reported;
  while (*asked < 7) {
    for (const api::Url& url : look_again()) reported.push_back(url.ToString());
    std::this_thread::yield();
  }
  EXPECT_THAT(reported, ::testing::ElementsAre("http://a.db.test:2"));
  EXPECT_EQ(upstreams.at(0).port, 2);
}

TEST_F(SrvUpstreams, GivenUpstreamsTakePrecedence) {
  EXPECT_TRUE(OpenTlsForUpstreams(flags, srv, {{"localhost", 1}}, {}).ok());
  EXPECT_THAT(flags.warnings, ::testing::ElementsAre(::testing::HasSubstr("has no effect")));
  EXPECT_FALSE(OpenTlsForUpstreams(flags, {}, {}, {}).ok());
}

}  // namespace
}  // namespace coppice::process
