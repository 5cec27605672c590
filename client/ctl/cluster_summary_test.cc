#include "client/ctl/cluster_summary.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "common/ui/report_json.h"

namespace coppice::ctl {
namespace {

using testing::ElementsAre;
using testing::HasSubstr;
using testing::Pair;

class ClusterSummaryTest : public testing::Test {
 protected:
  ClusterSummaryTest() {
    status.set_member_id(1);
    for (const std::uint64_t id : {1U, 2U}) {
      coppice::Node& row = *status.add_nodes();
      row.set_id(id);
      row.set_name("n" + std::to_string(id));
      row.add_client_urls("http://n");
      row.set_healthy(id == 1);
    }
  }
  static ui::ClusterReport Parsed(const std::string& json) {
    return ui::ParseReport(json).value_or(ui::ClusterReport());
  }
  static ui::ClusterReport OnSecond(const std::string& fields) {
    return Parsed(R"({"nodes": [{"id": "2", )" + fields + "}]}");
  }

  coppice::ClusterStatusResponse status;
  NodeProbes probes;
};

TEST_F(ClusterSummaryTest, HasTheServersWordsWithoutControlCharacters) {
  const ui::ClusterReport report = Parsed(R"({
      "problems": [{"level": "error", "title": "2 voters down", "text": "\"v\\x07\", v\u001b."},
                   {"level": "quiet", "title": "Incomplete", "text": "l1"}],
      "utilization": [{"resource": "proxies", "label": "proxies", "ratio": 0.94},
                      {"resource": "leader", "label": "leader", "ratio": null}],
      "verdict": {"resource": "proxies", "text": "Limited."},
      "nodes": [{"id": "1", "unready": "no leader"}]})");
  const ClusterFindings findings = Summarize(report, probes, status);
  EXPECT_THAT(findings.problems, ElementsAre(R"(2 voters down: "v\x07", v\x1b.)"));
  EXPECT_THAT(findings.caveats, ElementsAre("Incomplete: l1"));
  EXPECT_EQ(UtilizationLine(findings), "Utilization: proxies 94%");
  EXPECT_EQ(findings.limited_by, "proxies");
  EXPECT_THAT(findings.unready, ElementsAre(Pair(1U, "no leader")));
}

TEST_F(ClusterSummaryTest, ARowComesFromTheReportUnlessItsNodeAnswers) {
  const auto report = OnSecond(R"("lag": 4, "state": {"ready": true, "revision": 7})");
  probes[2].row = status.nodes(1);
  EXPECT_THAT(Summarize(report, probes, status).caveats, ElementsAre(HasSubstr("rows of n2 come")));
  EXPECT_TRUE(status.nodes(1).healthy());
  EXPECT_EQ(status.nodes(1).revision(), 7);
  probes[2].answers = true;
  probes[2].row.set_revision(9);
  EXPECT_THAT(Summarize(report, probes, status).caveats, ElementsAre());
  EXPECT_EQ(status.nodes(1).revision(), 9);
  EXPECT_EQ(status.nodes(1).lag_entries(), 4U);
}

TEST_F(ClusterSummaryTest, AJoiningNodeIsNotCalled) {
  const auto report = OnSecond(R"("unready": "joining: 5%", "state": {"applied": 3})");
  EXPECT_FALSE(ShouldProbe(status.nodes(1), report));
  const ClusterFindings findings = Summarize(report, probes, status);
  EXPECT_THAT(findings.unready, ElementsAre(Pair(2U, "joining: 5%")));
  EXPECT_THAT(findings.caveats, ElementsAre());
  EXPECT_EQ(status.nodes(1).applied_index(), 3U);
}

TEST_F(ClusterSummaryTest, OnlyNewFiguresVouchForANodeThatDoesNotAnswer) {
  const auto first = OnSecond(R"("figures": {"clock_us": 5})");
  EXPECT_TRUE(IsSettled(first, first, probes));
  EXPECT_FALSE(IsSettled(OnSecond(R"("contact": "connecting")"), first, probes));
  probes[2] = {};
  EXPECT_FALSE(IsSettled(first, first, probes));
  EXPECT_TRUE(IsSettled(OnSecond(R"("figures": {"clock_us": 6})"), first, probes));
  EXPECT_TRUE(IsSettled(OnSecond(R"("contact": "silent")"), first, probes));
}

}  // namespace
}  // namespace coppice::ctl
