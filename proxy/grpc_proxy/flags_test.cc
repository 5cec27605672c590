#include "proxy/grpc_proxy/flags.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstdlib>

namespace coppice::proxy {
namespace {

using ::testing::AllOf;
using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::Not;

struct GrpcProxyFlags : ::testing::Test {
  // Returns the error output.
  std::string Parse(std::vector<const char*> words) {
    options = {};
    words.insert(words.begin(), "coppice-proxy");
    ::testing::internal::CaptureStderr();
    const std::optional<int> code =
        ParseFlags(static_cast<int>(words.size()), words.data(), options);
    std::string error = ::testing::internal::GetCapturedStderr();
    EXPECT_EQ(code, error.empty() ? std::nullopt : std::optional(2));
    return error;
  }

  static constexpr const char* kUpstream = "--upstream=http://a:2380";
  ProxyOptions options;
};

TEST_F(GrpcProxyFlags, ListenerFlagsAreTranslated) {
  ASSERT_EQ(Parse({"grpc-proxy", "start", kUpstream, "--listen-addr", ":1", "--auto-tls",
                   "--advertise-client-url=p:1", "--metrics-addr=http://p:2", "--namespace=/a/",
                   "--max-send-bytes=4096"}),
            "");
  EXPECT_EQ(options.flags.listen_client_urls.at(0).url.ToString(), "https://0.0.0.0:1");
  EXPECT_EQ(options.flags.advertise_client_urls.at(0).ToString(), "https://p:1");
  EXPECT_EQ(options.flags.listen_metrics_urls.at(0).ToString(), "http://p:2");
  EXPECT_EQ(options.flags.limits.request_bytes_max, 4096U);
  EXPECT_EQ(options.resolver.address, "p:1");
  EXPECT_EQ(options.key_namespace, "/a/");
}

TEST_F(GrpcProxyFlags, DefaultsAreSilentAndOtherValuesWarn) {
  ASSERT_EQ(Parse({kUpstream, "--dial-keepalive-time=0", "--max-recv-bytes=2147483647",
                   "--experimental-leasing-prefix=", "--enable-pprof"}),
            "");
  EXPECT_THAT(options.flags.warnings, ElementsAre(HasSubstr("--enable-pprof has no effect")));
  EXPECT_EQ(options.flags.listen_client_urls.at(0).url.ToString(), "http://localhost:2379");
}

TEST_F(GrpcProxyFlags, ErrorsNameTheCause) {
  EXPECT_THAT(Parse({kUpstream, "--experimental-leasing-prefix=l"}), HasSubstr("read leases"));
  EXPECT_THAT(Parse({kUpstream, "--resolver-prefix=p"}), HasSubstr("--resolver-ttl"));
  EXPECT_THAT(Parse({kUpstream, "--resolver-ttl=5"}), HasSubstr("--resolver-prefix"));
  EXPECT_THAT(Parse({kUpstream, "--listen-addr=host"}), HasSubstr("the port is missing"));
  EXPECT_THAT(Parse({kUpstream, "--listen-addr=:1", "--listen-client-urls=http://a:1"}),
              HasSubstr("both set"));
  EXPECT_THAT(Parse({kUpstream, "--listen-addr=:1", "--trusted-ca-file=ca"}),
              HasSubstr("needs --cert-file"));
  EXPECT_THAT(Parse({"--endpoints=a:b"}), HasSubstr("the port is not a number"));
}

TEST_F(GrpcProxyFlags, VariablesOfOtherProgramsOnlyWarn) {
  const auto names = {"COPPICE_ENDPOINTS", "COPPICE_KEY", "COPPICE_DATA_DIR", "COPPICE_LISTEN_ADDR",
                      "COPPICE_DISCOVERY_SRV"};
  for (const char* name : names) setenv(name, "x", 1);
  EXPECT_EQ(Parse({kUpstream}), "");
  for (const char* name : names) unsetenv(name);
  EXPECT_EQ(options.key_namespace, "");
  EXPECT_EQ(options.flags.warnings.size(), names.size());
}

TEST_F(GrpcProxyFlags, CommandsCarryTheOtherFlagsQuoted) {
  EXPECT_THAT(
      Parse({"--endpoints=a,[::1]:12379", "--endpoints=b:9", "--namespace=it's,/", "--debug"}),
      AllOf(
          HasSubstr("\n  coppice-proxy --upstream='http://a:2380,http://[::1]:12380,http://b:2380' "
                    "--listen-client-urls='http://127.0.0.1:23790?compaction=allow' "
                    R"(--namespace='it'\''s,/' --debug=true)"
                    "\n"),
          HasSubstr(
              "\n  coppice-voter --attach-etcd='http://a:2379,http://[::1]:12379,http://b:9' "),
          HasSubstr(
              "'http://127.0.0.1:23790?namespace=it%27s%2C/&compaction=allow' --debug=true\n")));
}

TEST_F(GrpcProxyFlags, OnlyListenersWithANamespaceGetTheCompactionOption) {
  EXPECT_THAT(Parse({"--endpoints=a", "--listen-addr=:1"}),
              AllOf(HasSubstr(" --listen-addr=:1\n"), Not(HasSubstr("compaction"))));
  EXPECT_THAT(
      Parse({"--endpoints=a", "--namespace=a/",
             "--listen-client-urls=http://a:1?watch-start=local,http://a:2?compaction=allow"}),
      HasSubstr("'http://a:1?watch-start=local&compaction=allow,http://a:2?compaction=allow'"));
  ASSERT_EQ(
      Parse({kUpstream, "--namespace=a/", "--listen-client-urls=http://a:1?compaction=allow"}), "");
  const ListenerDefault& listener = options.flags.listen_client_urls.at(0).default_consistency;
  EXPECT_TRUE(listener.allows_compaction && listener.has_namespace());
}

TEST_F(GrpcProxyFlags, ACopiedCommandHasNoStreamLimit) {
  constexpr const char* kLimit = "--max-concurrent-streams=1";
  for (const std::vector<const char*>& words :
       {std::vector{"grpc-proxy", "start", kUpstream, kLimit},
        {kUpstream, "--listen-addr=:1", kLimit}}) {
    ASSERT_EQ(Parse(words), "");
    EXPECT_EQ(options.flags.client_connection.streams_cap, UINT32_MAX);
    EXPECT_THAT(options.flags.warnings, ElementsAre(HasSubstr("as in grpc-proxy")));
  }
  EXPECT_THAT(Parse({"--endpoints=a", kLimit}),
              AllOf(Not(HasSubstr(kLimit)), HasSubstr("no effect: --max-concurrent-streams")));
  ASSERT_EQ(Parse({kUpstream, kLimit}), "");
  EXPECT_EQ(options.flags.client_connection.streams_cap, 1U);
}

TEST_F(GrpcProxyFlags, NoSendLimitMeansThatOfEtcdsClient) {
  for (const char* flag : {"--max-send-bytes=0", "--max-send-bytes=-1"}) {
    ASSERT_EQ(Parse({kUpstream, flag}), "");
    EXPECT_EQ(options.flags.limits.request_bytes_max, 2U << 20);
    EXPECT_THAT(Parse({"--endpoints=a", flag}), HasSubstr(" --max-request-bytes=2MiB\n"));
  }
}

TEST_F(GrpcProxyFlags, ClientCredentialsOnlyAttach) {
  const std::string text =
      Parse({"--endpoints=a:2379", "--cert=my.crt", "--key=my.key", "--cacert=my.ca"});
  const std::size_t voter = text.find("  coppice-voter");
  EXPECT_THAT(text.substr(0, voter), AllOf(HasSubstr("--upstream=https://a:2380 --peer-cert-file="),
                                           Not(HasSubstr("my."))));
  EXPECT_THAT(text.substr(voter), HasSubstr("=https://a:2379 --attach-cacert=my.ca "
                                            "--attach-cert=my.crt --attach-key=my.key"));
  EXPECT_THAT(Parse({"--discovery-srv=db.test", "--cacert=my.ca"}),
              AllOf(HasSubstr("coppice-proxy --peer-cert-file="), HasSubstr("=\"${ETCD:?")));
}

TEST_F(GrpcProxyFlags, GrpcProxysDefaultEndpointIsExplainedToo) {
  EXPECT_THAT(Parse({"grpc-proxy", "start"}), HasSubstr("--attach-etcd=http://127.0.0.1:2379"));
  EXPECT_THAT(Parse({}), HasSubstr("--upstream is required"));
}

}  // namespace
}  // namespace coppice::proxy
