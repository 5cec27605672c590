#include "client/ctl/cluster_problems.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

namespace coppice::ctl {
namespace {

TEST(ClusterFindings, AreTheServersWordsWithoutControlCharacters) {
  const auto findings = ParseFindings(R"({
      "problems": [{"level": "error", "title": "2 voters down", "text": "\"v\\x07\", v\u001b."},
                   {"level": "quiet", "title": "Incomplete", "text": "l1"}],
      "utilization": [{"resource": "proxies", "label": "proxies", "ratio": 0.94},
                      {"resource": "leader", "label": "leader", "ratio": null}],
      "verdict": {"resource": "proxies", "text": "Limited."},
      "nodes": [{"id": "1"}, {"id": "ff", "unready": "no leader"}]})");
  ASSERT_TRUE(findings);
  EXPECT_THAT(findings->problems, testing::ElementsAre(R"(2 voters down: "v\x07", v\x1b.)"));
  EXPECT_THAT(findings->caveats, testing::ElementsAre("Incomplete: l1"));
  EXPECT_EQ(findings->UtilizationLine(), "Utilization: proxies 94%");
  EXPECT_EQ(findings->limited_by, "proxies");
  EXPECT_THAT(findings->unready, testing::ElementsAre(testing::Pair(255U, "no leader")));
}

TEST(ClusterFindings, AreAbsentFromAMalformedReport) {
  for (const char* report : {"", "{}", R"({"nodes": []})", R"({"problems": [7]})"}) {
    EXPECT_FALSE(ParseFindings(report)) << report;
  }
}

}  // namespace
}  // namespace coppice::ctl
