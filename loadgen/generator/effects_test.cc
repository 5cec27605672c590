#include "loadgen/generator/effects.h"

#include <gtest/gtest.h>

#include <sstream>

namespace coppice::loadgen {
namespace {

// Returns the first word of each warning about a command line.
std::string WarnedOf(const std::string& line) {
  std::istringstream in(line + " --target=a:1");
  std::vector<std::string> words;
  for (std::string word; in >> word;) words.push_back(word);
  const auto options = ParseRun(words);
  if (!options.ok()) return std::string(MessageOf(options.status()));
  std::string warned;
  for (const std::string& warning : SetupWarnings(*options)) {
    warned += (warned.empty() ? "" : " ") + warning.substr(0, warning.find(' '));
  }
  return warned;
}

TEST(Effects, TheTableHasEveryOption) {
  const std::string_view usage = kRunUsage;
  int options = 0;
  for (std::size_t at = 0; (at = usage.find("--", at)) != std::string_view::npos; ++options) {
    const std::size_t end = usage.find_first_not_of("abcdefghijklmnopqrstuvwxyz-", at);
    const std::string_view option = usage.substr(at, end - at);
    if (option != "--help") HasEffect(Options(), option);  // aborts if it does not
    at = end;
  }
  EXPECT_GT(options, 35);
}

TEST(Effects, OptionsWithoutEffectAreNamed) {
  EXPECT_EQ(WarnedOf("range --read-ratio=0.5 --value-size=1KiB"), "--read-ratio --value-size");
  EXPECT_EQ(WarnedOf("mixed --list-keys=5 --max-staleness=1s"), "--list-keys --max-staleness");
  EXPECT_EQ(WarnedOf("mixed --read-ratio=0 --list-ratio=1 --sessions=1"),
            "--list-ratio --sessions");
  EXPECT_EQ(WarnedOf("put --consistency=bounded --min-revision=1"), "--consistency --min-revision");
  EXPECT_EQ(WarnedOf("list --histograms --key=f --send-interval=1ms --watch-streams=2"),
            "--histograms --key --send-interval --watch-streams");
  EXPECT_EQ(WarnedOf("kube --prefix=p --rate=1 --record=f --timeout=1s"),
            "--prefix --rate --record --timeout");
  EXPECT_EQ(WarnedOf("grant --keys=1 --preload --seed=2"), "--keys --preload --seed");
  EXPECT_EQ(WarnedOf("put --agents=5 --ttl=5s"), "--agents --ttl");
  EXPECT_EQ(WarnedOf("fleet --connections=2 --first-agent=5 --rate=2"), "--connections --rate");
}

TEST(Effects, OptionsWithEffectAreNot) {
  for (const char* line :
       {"range --preload --value-size=1KiB --consistency=serializable,bounded --max-staleness=1s",
        "mixed --read-ratio=0.5 --list-ratio=0.1 --list-keys=5 --value-size=64 --sessions=1",
        "watch --watch-streams=2 --rate=1 --send-interval=1ms --json=- --histograms",
        "fleet --keys=1 --rate=2 --prefix=p --timeout=1s --value-size=64 --seed=2 --ttl=5s",
        "keepalive --keys=1 --rate=1", "kube --keys=1 --value-size=64 --seed=2"}) {
    EXPECT_EQ(WarnedOf(line), "") << line;
  }
}

TEST(Effects, WhatTheServersTellCanCauseWarnings) {
  Options options =
      ParseRun({"range", "--target=a:1,b:2", "--connections=1", "--user=u:p"}).value();
  options.tokens = {""};
  options.targets[0].probe_error = "no leader";
  EXPECT_EQ(SetupWarnings(options),
            (std::vector<std::string>{
                "--user has no effect: the cluster has authentication disabled",
                "only 1 of 2 targets get requests; raise --connections",
                "could not probe a:1, so every read to it names its consistency: no leader"}));
}

}  // namespace
}  // namespace coppice::loadgen
