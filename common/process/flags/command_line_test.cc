#include "common/process/flags/command_line.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <unistd.h>

#include <cstdio>
#include <cstdlib>
#include <fstream>

#include "common/process/flags/flags.h"

namespace coppice::process {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;

// TestProgram has the flags that all servers share. Its methods return the error output.
struct TestProgram {
  TestProgram() {
    AddCommonFlags(line, flags);
    line.UseEnvironment({"LINETEST"});
  }
  ~TestProgram() { std::remove(path.c_str()); }

  std::string Parse(std::vector<const char*> words) {
    words.insert(words.begin(), "test");
    testing::internal::CaptureStderr();
    const std::optional<int> code = line.Parse(static_cast<int>(words.size()), words.data());
    std::string error = testing::internal::GetCapturedStderr();
    EXPECT_EQ(code, error.empty() ? std::nullopt : std::optional(2));
    return error;
  }
  std::string ParseFile(const std::string& yaml, std::vector<const char*> words = {}) {
    std::ofstream(path) << yaml;
    words.insert(words.end(), {"--config-file", path.c_str()});
    return Parse(words);
  }

  const std::string path = testing::TempDir() + "coppice-line-" + std::to_string(getpid());
  CommonFlags flags;
  CommandLine line{"test", "test"};
};

TEST(CommandLine, EmptyValueDoesNotConsumeTheNextArgument) {
  for (const char* empty : {"--peer-key-file=", "-name=", "--threads=", "--cipher-suites=",
                            "--listen-metrics-urls=", "--shutdown-delay=", "--config-file="}) {
    TestProgram program;
    EXPECT_EQ(program.Parse({empty, "--trusted-ca-file=ca.crt", empty}), "");
    EXPECT_EQ(program.flags.tls.client.trusted_ca_file, "ca.crt") << empty;
    EXPECT_EQ(program.flags.tls.peer.key_file, "");
  }
}

TEST(CommandLine, OurDurationsNeedAUnit) {
  for (const std::string key : {"hang-timeout", "shutdown-delay", "max-connection-age"}) {
    for (const std::string value : {"5", "0.5", "2592000", "2.592e+06", "5000000000"}) {
      const auto refusal = testing::AllOf(HasSubstr(key), HasSubstr("has no unit"));
      EXPECT_THAT(TestProgram().ParseFile(key + ": " + value), refusal);
      EXPECT_THAT(TestProgram().Parse({("--" + key).c_str(), value.c_str()}), refusal);
    }
    EXPECT_EQ(TestProgram().ParseFile(key + ": 30d"), "");
  }
}

TEST(CommandLine, EtcdsDurationWithoutAUnitWarnsAndKeepsTheDefault) {
  for (const std::string key :
       {"watch-progress-notify-interval", "grpc-keepalive-interval", "grpc-keepalive-min-time",
        "grpc-keepalive-timeout", "warning-apply-duration", "warning-unary-request-duration"}) {
    for (const char* value : {": 5", ": '5'", ": 0.5", ": 600_000", ": 5e3"}) {
      TestProgram program;
      ASSERT_EQ(program.ParseFile(key + value), "");
      EXPECT_THAT(program.line.warnings(),
                  ElementsAre(testing::AllOf(HasSubstr(key), HasSubstr("add a unit"))));
      EXPECT_EQ(program.flags.watch_progress_interval, CommonFlags().watch_progress_interval);
    }
  }
}

TEST(CommandLine, ZeroAndEtcdsNanosecondsNeedNoUnit) {
  TestProgram program;
  ASSERT_EQ(program.ParseFile("hang-timeout: 0\nwatch-progress-notify-interval: 5000000000"), "");
  EXPECT_THAT(program.line.warnings(), ElementsAre());
  EXPECT_EQ(program.flags.hang_timeout, 0);
  EXPECT_EQ(program.flags.watch_progress_interval, 5 * kSecond);
}

TEST(CommandLine, EmptyValueOverridesAnEarlierOne) {
  TestProgram program;
  ASSERT_EQ(program.Parse({"--name=a", "--name=", "--threads=3", "--threads", "", "--key-file=k="}),
            "");
  EXPECT_EQ(program.flags.name, "");
  EXPECT_EQ(program.flags.threads, 0);
  EXPECT_EQ(program.flags.tls.client.key_file, "k=");
}

TEST(CommandLine, EmptyBooleanIsRefused) {
  EXPECT_THAT(TestProgram().Parse({"--client-cert-auth="}), HasSubstr("true or false"));
}

TEST(CommandLine, FlagReadAsAValueProducesAWarning) {
  TestProgram program;
  ASSERT_EQ(program.Parse({"--name", "-debug", "--key-file", "--threads=2"}), "");
  EXPECT_EQ(program.flags.name, "-debug");
  EXPECT_THAT(program.line.warnings(), ElementsAre(HasSubstr("--threads has no effect")));
}

TEST(CommandLine, RegisteredFlagOverridesAFallbackInEitherOrder) {
  TestProgram program;
  bool later = false;
  for (const char* flag : {"--name", "--socket-later"}) {
    program.line.Fallback(flag, [](const std::string&) { return "refused"; });
  }
  program.line.Switch("--socket-later", later, "");
  ASSERT_EQ(program.ParseFile("name: a\nsocket-options: {later: yes}\n"), "");
  EXPECT_EQ(program.flags.name, "a");
  EXPECT_TRUE(later);
}

TEST(CommandLine, UnusedVariablesProduceWarnings) {
  TestProgram program;
  program.line.Alias("--old", "--threads");
  setenv("LINETEST_OLD", "invalid", 1);
  setenv("LINETEST_VERSION", "3.5.0", 1);
  EXPECT_EQ(program.Parse({"--threads=2"}), "");
  unsetenv("LINETEST_OLD");
  unsetenv("LINETEST_VERSION");
  EXPECT_EQ(program.flags.threads, 2);
  EXPECT_THAT(program.line.warnings(),
              ElementsAre(HasSubstr("LINETEST_VERSION"), HasSubstr("LINETEST_OLD")));
}

TEST(CommandLine, ByteOrderMarkInASecretIsKeptAndReported) {
  TestProgram program;
  std::ofstream(program.path) << "\xef\xbb\xbfquiet\r\n";
  ASSERT_EQ(program.Parse({"--peer-secret-file", program.path.c_str()}), "");
  EXPECT_EQ(program.flags.peer_secret, "\xef\xbb\xbfquiet");
  EXPECT_THAT(program.line.warnings(), ElementsAre(HasSubstr("byte order mark")));
}

TEST(ConfigFile, ReplacesEtcdsFlags) {
  TestProgram program;
  std::vector<api::Url> upstream;
  program.line.Urls("--upstream", upstream, "");
  ASSERT_EQ(program.ParseFile("upstream: ['http://a:1', 'http://b:1']", {"--max-txn-ops=many"}),
            "");
  EXPECT_EQ(upstream.size(), 2U);
  EXPECT_THAT(program.line.warnings(), ElementsAre(HasSubstr("--max-txn-ops")));
}

TEST(ConfigFile, FlagsThatEtcdLacksApplyBesideIt) {
  TestProgram program;
  setenv("LINETEST_ZONE", "east", 1);
  EXPECT_EQ(program.ParseFile("shutdown-delay: 2s", {"--threads=3", "--shutdown-delay=2000ms"}),
            "");
  unsetenv("LINETEST_ZONE");
  EXPECT_EQ(program.flags.zone, "east");
  EXPECT_EQ(program.flags.threads, 3);
  EXPECT_EQ(program.flags.shutdown_delay, 2 * kSecond);
  EXPECT_THAT(program.line.warnings(), ElementsAre());
}

TEST(ConfigFile, AFlagThatEtcdLacksMustNotContradictIt) {
  setenv("LINETEST_ZONE", "east", 1);
  EXPECT_THAT(TestProgram().ParseFile("zone: west"), HasSubstr("LINETEST_ZONE and zone ("));
  EXPECT_THAT(TestProgram().ParseFile("zone: east", {"--zone=west"}),
              HasSubstr("different values"));
  EXPECT_EQ(TestProgram().ParseFile("zone: west", {"--zone=west"}), "");
  unsetenv("LINETEST_ZONE");
}

TEST(ConfigFile, AnotherSpellingOfABooleanIsNoContradiction) {
  EXPECT_EQ(TestProgram().ParseFile("ui-show-names: true", {"--ui-show-names=1"}), "");
  EXPECT_EQ(TestProgram().ParseFile("ui-show-names: false", {"--ui-show-names=0"}), "");
  EXPECT_THAT(TestProgram().ParseFile("ui-show-names: true", {"--ui-show-names=0"}),
              HasSubstr("different values"));
}

TEST(ConfigFile, OneThatSetsNothingIsRefused) {
  for (const char* yaml : {"", "\n", "\xef\xbb\xbf\r\n", "# name: a\n", "---\n", "{}",
                           "name:\nclient-transport-security: {cert-file: ''}\n"}) {
    EXPECT_THAT(TestProgram().ParseFile(yaml, {"--check-config"}), HasSubstr("has no settings"))
        << yaml;
  }
}

TEST(ConfigFile, OwnKeysOverrideMergedOnes) {
  TestProgram program;
  ASSERT_EQ(program.ParseFile(R"(
client-transport-security: &tls
  cert-file: a.crt
  key-file: a.key
  trusted-ca-file: ca.crt
  allowed-cn: [one, two]
peer-transport-security:
  cert-file: b.crt
  <<: [*tls, {key-file: c.key, crl-file: c.crl}]
  trusted-ca-file:
)"),
            "");
  const TlsFlags& tls = program.flags.tls;
  EXPECT_THAT(tls.client.allowed_names, ElementsAre("one", "two"));
  EXPECT_THAT(tls.peer.allowed_names, ElementsAre("one", "two"));
  EXPECT_EQ(tls.peer.cert_file, "b.crt");
  EXPECT_EQ(tls.peer.key_file, "a.key");
  EXPECT_EQ(tls.peer.crl_file, "c.crl");
  EXPECT_EQ(tls.peer.trusted_ca_file, "");
  EXPECT_THAT(program.line.warnings(), ElementsAre());
}

TEST(ConfigFile, AcceptsCommonSpellings) {
  for (const char* yaml : {"\xef\xbb\xbfname: a\r\nwatch-progress-notify-interval: 2s\r\n",
                           "name: a\rwatch-progress-notify-interval: 2s\r",
                           "---\nName: a\nwatch-progress-notify-interval: 2e+09\n---\n",
                           R"({"name": "a", "watch-progress-notify-interval": 2000000000},)"}) {
    TestProgram program;
    EXPECT_EQ(program.ParseFile(yaml), "");
    EXPECT_EQ(program.flags.name, "a") << yaml;
    EXPECT_EQ(program.flags.watch_progress_interval, 2 * kSecond) << yaml;
    EXPECT_THAT(program.line.warnings(), ElementsAre()) << yaml;
  }
}

TEST(ConfigFile, IgnoredContentProducesAWarning) {
  const std::pair<const char*, const char*> cases[] = {{"extra: {a: [b]}\n", "extra"},
                                                       {"version: 3\n", "version"},
                                                       {"name: a\nname: b\n", "overrides"}};
  for (const auto& [yaml, warning] : cases) {
    TestProgram program;
    EXPECT_EQ(program.ParseFile(yaml), "");
    EXPECT_THAT(program.line.warnings(), ElementsAre(HasSubstr(warning)));
  }
}

TEST(ConfigFile, ErrorsNameTheCause) {
  const std::pair<const char*, const char*> cases[] = {
      {"name: a\nthreads: many\n", ":2): \"many\""},
      {"hang-timeout: 5ns\n", "at least 4s"},
      {"name: {a: b}\n", "expected a value"},
      {"ETCD_NAME=a\n", "key: value"},
      {"name: a\nclient-cert-auth:true\n", ":2: invalid YAML"},
      {"name: a\nclient-cert-auth true\n", ":2: invalid YAML"},
      {"client-transport-security: true\n", "key: value"},
      {"\u00a0trusted-ca-file: x\n", "invalid key"},
      {"name: 'a\nclient-cert-auth: true\n", "invalid YAML"},
      {"name: a\n---\nthreads: 1\n", ":3: a second YAML document"},
      {" name: a\nthreads: 1\n", ":2: a second YAML document"},
      {"config-file: other.yml\n", "cannot include another"},
      {"check-config: true\n", "on the command line"},
      {"&a {<<: [*a, *a]}", "circular"}};
  for (const auto& [yaml, error] : cases) {
    EXPECT_THAT(TestProgram().ParseFile(yaml), HasSubstr(error)) << yaml;
  }
}

TEST(CommandLine, TrimsNumbersDurationsBooleansAndChoices) {
  TestProgram program;
  setenv("LINETEST_SHUTDOWN_DELAY", "2s\r", 1);
  setenv("LINETEST_MAX_TXN_OPS", "\r", 1);
  setenv("LINETEST_AUTO_TLS", " ", 1);
  EXPECT_EQ(program.Parse({"--threads= 3 ", "--ui-show-names=true\r", "--tls-min-version=TLS1.3 ",
                           "--self-signed-cert-validity=0 "}),
            "");
  for (const char* name :
       {"LINETEST_SHUTDOWN_DELAY", "LINETEST_MAX_TXN_OPS", "LINETEST_AUTO_TLS"}) {
    unsetenv(name);
  }
  EXPECT_EQ(program.flags.shutdown_delay, 2 * kSecond);
  EXPECT_EQ(program.flags.threads, 3);
  EXPECT_TRUE(program.flags.listen.ui_show_names);
  EXPECT_EQ(program.flags.tls.client.min_version, "TLS1.3");
  EXPECT_THAT(program.line.warnings(), ElementsAre());
}

TEST(CommandLine, NamesStrayCharactersThatItKeeps) {
  TestProgram program;
  setenv("\xef\xbb\xbfLINETEST_THREADS", "2", 1);
  EXPECT_EQ(program.Parse({"--name=a\r"}), "");
  unsetenv("\xef\xbb\xbfLINETEST_THREADS");
  EXPECT_EQ(program.flags.name, "a\r");
  EXPECT_THAT(program.line.warnings(),
              ElementsAre(HasSubstr("LINETEST_THREADS has no effect: its name begins with a byte"),
                          HasSubstr("--name ends with a carriage return")));
  EXPECT_THAT(TestProgram().Parse({"--threads=\ufeff2"}), HasSubstr("byte order mark"));
  EXPECT_THAT(TestProgram().Parse({"--peer-secret-file=/dev/null "}),
              HasSubstr("the path ends with a space"));
}

}  // namespace
}  // namespace coppice::process
