#include "common/process/flags/flags.h"

#include <gtest/gtest.h>
#include <unistd.h>

#include <cstdlib>
#include <fstream>

namespace coppice::process {
namespace {

// Parses `args` as a program's command line; what it says on stderr is in `error`.
struct Parsed {
  explicit Parsed(std::vector<const char*> args) {
    CommandLine line("test", "coppice-test");
    AddCommonFlags(line, flags);
    line.Duration("--interval", interval, "");
    line.Number("--size", size, "");
    args.insert(args.begin(), "coppice-test");
    testing::internal::CaptureStderr();
    testing::internal::CaptureStdout();
    code = line.Parse(static_cast<int>(args.size()), args.data());
    error = testing::internal::GetCapturedStderr();
    out = testing::internal::GetCapturedStdout();
  }
  CommonFlags flags;
  Micros interval = 0;
  std::uint64_t size = 0;
  std::optional<int> code;
  std::string error;
  std::string out;
};

TEST(Flags, WithoutAnyServeClientsOnEtcdsPort) {
  const Parsed parsed({});
  EXPECT_EQ(parsed.code, std::nullopt);
  ASSERT_EQ(parsed.flags.listen_client_urls.size(), 1U);
  EXPECT_EQ(parsed.flags.listen_client_urls[0].url.ToString(), "http://localhost:2379");
  EXPECT_EQ(parsed.flags.log_format, LogFormat::kJson);
}

TEST(Flags, AListenerHasAConsistencyOfItsOwn) {
  const Parsed parsed({"--listen-client-urls",
                       "http://0.0.0.0:2379,http://0.0.0.0:2381?consistency=bounded&max-staleness="
                       "500ms"});
  ASSERT_EQ(parsed.code, std::nullopt) << parsed.error;
  ASSERT_EQ(parsed.flags.listen_client_urls.size(), 2U);
  EXPECT_EQ(parsed.flags.listen_client_urls[0].default_consistency.mode, ReadMode::kLinearizable);
  const Consistency& second = parsed.flags.listen_client_urls[1].default_consistency;
  EXPECT_EQ(second.mode, ReadMode::kBounded);
  EXPECT_EQ(second.max_staleness, 500 * kMillisecond);
}

TEST(Flags, OfAFlagGivenTwiceTheLastCounts) {
  const Parsed parsed({"--name", "a", "--size=1", "--interval", "1s", "--threads", "2",
                       "--shutdown-delay=1s", "--shutdown-delay=250ms", "--listen-client-urls",
                       "http://a:1", "--name", "b", "--size", "2", "--interval=2s", "--threads=3",
                       "--listen-client-urls", "http://b:2"});
  ASSERT_EQ(parsed.code, std::nullopt) << parsed.error;
  EXPECT_EQ(parsed.flags.name, "b");
  EXPECT_EQ(parsed.size, 2U);
  EXPECT_EQ(parsed.interval, 2 * kSecond);
  EXPECT_EQ(parsed.flags.threads, 3);
  EXPECT_EQ(parsed.flags.shutdown_delay, 250 * kMillisecond);
  ASSERT_EQ(parsed.flags.listen_client_urls.size(), 1U);
  EXPECT_EQ(parsed.flags.listen_client_urls[0].url.ToString(), "http://b:2");
}

TEST(Flags, AValueThatIsNoGoodIsOneLineThatNamesTheFlag) {
  const std::vector<std::vector<const char*>> lines = {
      {"--listen-client-urls", "127.0.0.1:2379"},
      {"--advertise-client-urls", "http://x"},
      {"--listen-metrics-urls", "ftp://x:1"},
      {"--threads", "0"},
      {"--memory-budget", "none"},
      {"--memory-budget", "-1"},
      {"--threads", "65"},
      {"--threads", "many"},
      {"--peer-secret-file", "/nonexistent/secret"},
      {"--zone", "eu west"},
      {"--zone", "a,b"},
      {"--log-level", "loud"},
      {"--log-format", "xml"},
      {"--interval", "5x"},
      {"--size", "-1"}};
  for (const auto& line : lines) {
    const Parsed parsed(line);
    EXPECT_EQ(parsed.code, 2) << line[0];
    EXPECT_NE(parsed.error.find(line[0]), std::string::npos) << parsed.error;
    EXPECT_EQ(std::count(parsed.error.begin(), parsed.error.end(), '\n'), 1) << parsed.error;
  }
}

TEST(Flags, TheZoneIsOptionalAndBounded) {
  EXPECT_EQ(Parsed({}).flags.zone, "");
  EXPECT_EQ(Parsed({"--zone", " eu-west-1a\n"}).flags.zone, "eu-west-1a");
  EXPECT_EQ(Parsed({"--zone=a", "--zone", ""}).flags.zone, "");
  EXPECT_EQ(Parsed({"--zone", std::string(63, 'z').c_str()}).code, std::nullopt);
  const Parsed too_long({"--zone", std::string(64, 'z').c_str()});
  EXPECT_EQ(too_long.code, 2);
  EXPECT_NE(too_long.error.find("at most 63"), std::string::npos) << too_long.error;
}

TEST(Flags, TheValueCacheIsANumberOfBytesOrAll) {
  const auto parse = [](const char* text, CommonFlags& flags) {
    CommandLine line("A test", "coppice-test");
    AddStoreFlags(line, flags);
    const char* const argv[] = {"coppice-test", "--value-cache-bytes", text};
    ::testing::internal::CaptureStderr();
    const std::optional<int> code = line.Parse(3, argv);
    const std::string error = ::testing::internal::GetCapturedStderr();
    EXPECT_EQ(code.has_value(), error.find("--value-cache-bytes") != std::string::npos) << error;
    return !code.has_value();
  };
  CommonFlags flags;
  EXPECT_EQ(flags.value_cache, 0U);
  EXPECT_TRUE(parse("1600000000", flags));
  EXPECT_EQ(flags.value_cache, 1'600'000'000U);
  for (const char* wrong : {"0", "-1", "2X", "none", "99999999999999999999"}) {
    EXPECT_FALSE(parse(wrong, flags)) << wrong;
  }
  EXPECT_EQ(flags.value_cache, 1'600'000'000U);
  EXPECT_TRUE(parse("all", flags));
  EXPECT_EQ(flags.value_cache, UINT64_MAX);
}

TEST(Flags, AnUnknownFlagIsAnErrorThatSaysWhereTheKnownOnesAre) {
  const Parsed parsed({"--no-such-flag"});
  EXPECT_EQ(parsed.code, 2);
  EXPECT_NE(parsed.error.find("--no-such-flag"), std::string::npos) << parsed.error;
  EXPECT_NE(parsed.error.find("coppice-test --help"), std::string::npos) << parsed.error;
}

TEST(Flags, HelpAndVersionAreNoErrors) {
  EXPECT_EQ(Parsed({"--help"}).code, 0);
  const Parsed version({"--version"});
  EXPECT_EQ(version.code, 0);
  EXPECT_EQ(version.out, "coppice-test 0.18.0\n");
}

TEST(Flags, TheSecretIsTheFilesContentWithoutItsNewline) {
  char path[] = "/tmp/coppice_flags_XXXXXX";
  const int fd = mkstemp(path);
  ASSERT_GE(fd, 0);
  close(fd);
  std::ofstream(path) << "quiet\n";
  const Parsed parsed({"--peer-secret-file", path});
  unlink(path);
  EXPECT_EQ(parsed.code, std::nullopt) << parsed.error;
  EXPECT_EQ(parsed.flags.peer_secret, "quiet");
}

TEST(Flags, AWildcardIsAdvertisedAsTheLocalAddress) {
  const std::vector<api::Url> listening = {{"0.0.0.0", 2379}, {"10.0.0.7", 2381}};
  EXPECT_EQ(AdvertisedUrls({}, listening, "10.0.0.9"),
            (std::vector<std::string>{"http://10.0.0.9:2379", "http://10.0.0.7:2381"}));
  EXPECT_EQ(AdvertisedUrls({{"lb", 80}}, listening, "10.0.0.9"),
            (std::vector<std::string>{"http://lb:80"}));
}

TEST(Logging, JsonLinesEscapeWhatJsonDoesNotAllow) {
  EXPECT_EQ(FormatLogLine(LogFormat::kJson, LogLevel::kWarn, 1'700'000'000'000'001, "a \"b\"\n\\"),
            "{\"level\":\"warn\",\"ts\":\"2023-11-14T22:13:20.000001Z\",\"msg\":"
            "\"a \\\"b\\\"\\u000a\\\\\"}\n");
}

TEST(Logging, TextLinesBeginWithTimeAndLevel) {
  EXPECT_EQ(FormatLogLine(LogFormat::kText, LogLevel::kInfo, 1'700'000'000'000'001, "up"),
            "2023-11-14T22:13:20.000001Z info  up\n");
}

}  // namespace
}  // namespace coppice::process
