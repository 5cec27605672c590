#include "common/ui/report.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "common/ui/report_json.h"
#include "common/ui/testing/polled_cluster.h"

namespace coppice::ui {
namespace {

using testing::HasSubstr;
using testing::Not;

Roster RosterOfLearners(std::size_t count) {
  Roster roster;
  for (std::size_t i = 1; i <= count; ++i) roster.nodes.emplace_back().id = NodeId(i);
  return roster;
}

Figures FiguresAt(std::uint64_t started_us, std::uint64_t clock_us) {
  Figures figures;
  figures.set_id(1);
  figures.mutable_state();
  figures.set_started_us(started_us);
  figures.set_clock_us(clock_us);
  return figures;
}

TEST(Report, RepeatedFiguresDoNotKeepANodeAlive) {
  Report report;
  report.SetRoster(kSecond, RosterOfLearners(1));
  report.OnFigures(kSecond, FiguresAt(1, 50));
  report.OnFigures(3 * kSecond, FiguresAt(1, 50));
  const std::string json = ReportJson(report.Build(4 * kSecond));
  EXPECT_THAT(json, HasSubstr(R"("contact":"silent")"));
  EXPECT_THAT(json, Not(HasSubstr("figures")));
}

TEST(Report, ARestartedNodeMayHaveAnEarlierClock) {
  Report report;
  report.SetRoster(kSecond, RosterOfLearners(1));
  report.OnFigures(kSecond, FiguresAt(1, 50));
  report.OnFigures(kSecond, FiguresAt(2, 7));
  EXPECT_THAT(ReportJson(report.Build(kSecond)), HasSubstr(R"("clock_us":7,)"));
}

TEST(Report, ShowsTheFiguresInThePagesForm) {
  Report report;
  report.SetRoster(kSecond, RosterOfLearners(1));
  report.OnFigures(kSecond, FromText<Figures>("id: 1 state {} loop_times: [7, 8] write: [4, 0] "
                                              "leased: [0, 5, 0] load { engine: 9 }"));
  const std::string json = ReportJson(report.Build(kSecond));
  EXPECT_THAT(json, HasSubstr(R"("leased":[0,5],"linearizable":[],"serializable":[],"write":[4])"));
  EXPECT_THAT(json, HasSubstr(R"("loops":[{"awake_us":7,"runnable_us":8}])"));
  EXPECT_THAT(json, HasSubstr(R"("write_stage":"engine")"));
  EXPECT_THAT(json, HasSubstr(R"("staleness_us":-1,)"));
}

// Node 1 is a learner, and node 2 a voter that serves the page.
struct ReportLagTest : testing::Test {
  ReportLagTest() {
    roster.nodes[1].role = NodeRole::kVoter;
    roster.self = NodeId(2);
    report.SetRoster(kSecond, roster);
    report.SetApplied(Index(1000));
  }
  void Answer(std::uint64_t id, std::uint64_t applied, std::uint64_t unapplied = 0) {
    Figures figures = FiguresAt(1, 50);
    figures.set_id(id);
    figures.mutable_state()->set_applied(applied);
    figures.set_unapplied_entries(unapplied);
    report.OnFigures(kAnswered, figures);
  }
  std::string Json() const { return ReportJson(report.Build(kAnswered)); }

  static constexpr Time kAnswered = kSecond + 200 * kMillisecond;
  Roster roster = RosterOfLearners(2);
  Report report;
};

TEST_F(ReportLagTest, WritesAfterTheQuestionAreNoLag) {
  report.OnAsked(kSecond, NodeId(1), 0);
  report.SetApplied(Index(5000));
  Answer(1, 1000);
  Answer(2, 5000);
  EXPECT_THAT(Json(), Not(testing::ContainsRegex(R"("lag":[1-9])")));
}

TEST_F(ReportLagTest, ANodeLagsByWhatItKnowsOf) {
  report.OnAsked(kSecond, NodeId(1), 0);
  Answer(1, 990, 70);
  EXPECT_THAT(Json(), HasSubstr(R"("lag":70,)"));
}

TEST_F(ReportLagTest, ANodeLagsByWhatItHasNotHeardOf) {
  report.OnAsked(kSecond, NodeId(1), 0);
  Answer(1, 400);
  EXPECT_THAT(Json(), HasSubstr(R"("lag":600,)"));
}

TEST_F(ReportLagTest, ADistantNodeLagsByWhatWasWrittenWhileTheQuestionTravelled) {
  report.OnAsked(kSecond, NodeId(1), 200 * kMillisecond);
  report.SetApplied(Index(1200));
  Answer(1, 1000);
  EXPECT_THAT(Json(), HasSubstr(R"("lag":100,)"));
}

TEST_F(ReportLagTest, TheNodeThatServesThePageLagsByWhatItStillLacks) {
  roster.self = NodeId(1);
  report.SetRoster(kSecond, roster);
  Answer(1, 1000);
  Answer(2, 1500);
  report.SetApplied(Index(1200));
  EXPECT_THAT(Json(), HasSubstr(R"("lag":300,)"));
}

TEST(Report, LearnersAreLeftOutFirst) {
  Roster roster = RosterOfLearners(Report::kNodesMax + 2);
  roster.nodes.back().role = NodeRole::kVoter;
  Report report;
  report.SetRoster(kSecond, roster);
  const std::string json = ReportJson(report.Build(kSecond));
  EXPECT_THAT(json, HasSubstr(R"("omitted":2,)"));
  EXPECT_THAT(json, HasSubstr(R"("role":"voter")"));
}

}  // namespace
}  // namespace coppice::ui
