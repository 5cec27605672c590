#include "common/process/flags/limits_file.h"

#include <gtest/gtest.h>
#include <unistd.h>

#include <cstdio>
#include <fstream>

#include "common/process/flags/limits_parser.h"

namespace coppice::process {
namespace {

TEST(LimitsFile, ACommentEndsAtAnyLineEnding) {
  const auto limits = ParseLimits("# c\ra user=b requests=1\r\n# d\rc user=d requests=1\n");
  ASSERT_TRUE(limits.ok()) << limits.status();
  EXPECT_EQ(limits->size(), 2U);
  EXPECT_TRUE(MessageOf(ParseLimits("#\r\n#\r#\nbad").status()).starts_with("line 4"));
}

TEST(LimitsFile, AUnicodeSpaceNeedsQuotes) {
  for (const std::string space : {"\u00a0", "\u2003", "\u200b", "\u202f", "\u3000"}) {
    EXPECT_FALSE(ParseLimits("a requests=1 user=etl" + space + "bytes=1k").ok());
    EXPECT_TRUE(ParseLimits("a requests=1 user=\"e" + space + "l\"").ok());
  }
  EXPECT_TRUE(ParseLimits("a requests=1 user=z\u00e9\u2013\u4e2d").ok());
}

TEST(LimitsFile, ReadsUsersAndNetworks) {
  const auto limits = ParseLimits(
      "# batch jobs\r\n\r\nbatch\tuser=\"e \\\"#l\" requests=0.5 bytes=10MiB # why\r\n"
      "v4 network=10.2.0.0/16 requests=1\nv6 network=fd00::/8 bytes=1\none network=::1 bytes=1");
  ASSERT_TRUE(limits.ok()) << limits.status();
  ASSERT_EQ(limits->size(), 4U);
  EXPECT_EQ((*limits)[0], (load::Limit{"batch", "e \"#l", std::nullopt, 0.5, 10 << 20}));
  EXPECT_TRUE((*limits)[1].Matches("", {0, 0xffff0a02ff01}));
  EXPECT_FALSE((*limits)[1].Matches("", {0, 0xffff0a030001}));
  EXPECT_TRUE((*limits)[2].Matches("", {0xfd12ULL << 48, 5}));
  EXPECT_FALSE((*limits)[2].Matches("", {0xfe00ULL << 48, 5}));
  EXPECT_TRUE((*limits)[3].Matches("", {0, 1}));
  EXPECT_FALSE((*limits)[3].Matches("", {0, 0}));
}

TEST(LimitsFile, TakesTheNamesThatTopShows) {
  const std::string cut(128, 'n');
  const auto limits = ParseLimits(
      "a user=(anonymous) network=unix bytes=1\nb user=\"\\xffa\\xy\" bytes=1\nc bytes=1 user=" +
      cut);
  ASSERT_TRUE(limits.ok()) << limits.status();
  EXPECT_TRUE((*limits)[0].Matches("", {}));
  EXPECT_FALSE((*limits)[0].Matches("etl", {}));
  EXPECT_FALSE((*limits)[0].Matches("", {0, 1}));
  EXPECT_EQ((*limits)[1].user, "\377axy");
  EXPECT_TRUE((*limits)[2].Matches(cut + "more", {}));
}

TEST(LimitsFile, ErrorsNameTheLineAndTheCause) {
  const std::pair<std::string, std::string> cases[] = {
      {"user=a requests=1", "\"user=a\" is not a limit's name"},
      {"first user=a requests=1", "\"first\" is the name of an earlier limit"},
      {"a user=\"b requests=1", "a double quote is not closed"},
      {"a user=b", "a limit needs requests= or bytes="},
      {"a requests=1", "a limit needs user= or network="},
      {"a user= requests=1", "user= needs a name"},
      {"a user=b user=c", "\"user\" is given twice"},
      {"a user=b requests=0", "\"0\" is not a number of at least 0.02"},
      {"a user=b requests=nan", "\"nan\" is not a number"},
      {"a user='b' requests=1", "a comma, a single quote"},
      {"a user=b,c requests=1", "a comma, a single quote"},
      {"a user=b bytes=-1", "\"-1\" is not a positive size"},
      {"a network=10.0.0.0/33", "\"10.0.0.0/33\" is not an IP address"},
      {"a \x1b=1", "\"\\x1b\" is not user"},
      {"a user", "\"user\" is not KEY=VALUE"}};
  for (const auto& [line, cause] : cases) {
    const Status status = ParseLimits("first user=a requests=1\n" + line).status();
    EXPECT_TRUE(MessageOf(status).starts_with("line 2: " + cause)) << status;
  }
}

TEST(LimitsFile, ReloadsOnlyAStableAndValidFile) {
  load::Settings settings;
  settings.limits_file = testing::TempDir() + "limits-" + std::to_string(getpid());
  settings.limits = std::make_shared<load::RateLimits>();
  load::LimitsView view(settings.limits);
  LimitsReloader reloader(settings);
  const auto limited_after = [&](const char* text, int polls) {
    std::ofstream(settings.limits_file) << text;
    for (int i = 0; i < polls; ++i) reloader.Poll();
    return view.Refresh();
  };
  EXPECT_TRUE(limited_after("a user=b requests=1", 2));
  EXPECT_TRUE(limited_after("", 1));
  EXPECT_TRUE(limited_after("a user=b", 2));
  EXPECT_TRUE(reloader.failed());
  EXPECT_FALSE(limited_after("", 2));
  EXPECT_FALSE(reloader.failed());
  EXPECT_TRUE(limited_after("\ufeffa user=b requests=1\r\n", 2));
  std::remove(settings.limits_file.c_str());
}

}  // namespace
}  // namespace coppice::process
