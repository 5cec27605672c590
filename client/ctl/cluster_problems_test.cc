#include "client/ctl/cluster_problems.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

namespace coppice::ctl {
namespace {

TEST(ClusterProblems, DescribesAnOutage) {
  const auto problems = ClusterProblems(R"({"nodes": [
      {"name": "v1", "role": "voter", "state": {"term": 2, "leader": null, "ready": false},
       "figures": {"quota_used_bytes": 950, "quota_bytes": 1000}},
      {"name": "v2", "role": "voter", "contact": "silent"},
      {"name": "v\u001b", "role": "voter", "contact": "unreachable"}]})");
  ASSERT_TRUE(problems.ok()) << problems.status();
  EXPECT_THAT(*problems, testing::ElementsAre("No leader: 1 of 3 voters answering; a quorum is 2.",
                                              testing::StartsWith("2 voters down: v2, v\\x1b."),
                                              testing::StartsWith("Quota nearly full: v1 uses 95%"),
                                              "1 node not ready: v1"));
}

TEST(ClusterProblems, RefusesAMalformedReport) {
  for (const char* report :
       {"", "{}", R"({"nodes": [7]})", R"({"nodes": [{"state": {"alarms": ""}}]})"}) {
    EXPECT_FALSE(ClusterProblems(report).ok()) << report;
  }
}

}  // namespace
}  // namespace coppice::ctl
