#include "common/ui/problems.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "common/ui/testing/polled_cluster.h"

namespace coppice::ui {
namespace {

using testing::ElementsAre;
using testing::IsEmpty;
using testing::StartsWith;

class ProblemsTest : public testing::Test, public PolledCluster {
 protected:
  using Kind = ClusterEvent::Kind;

  std::vector<std::string> Lines() const {
    std::vector<std::string> lines;
    for (const Problem& each : FindProblems(views()))
      lines.push_back(each.title() + ": " + each.text());
    return lines;
  }
  void Saw(const std::string& voter, Kind kind) {
    AddEvent({.kind = kind, .name = "l\x1b", .role = NodeRole::kLearner}, Node(voter));
  }
};

TEST_F(ProblemsTest, DescribeAnOutage) {
  EXPECT_THAT(Lines(), IsEmpty());
  Lose("v2", NodeReport::SILENT);
  EXPECT_EQ(FindProblems(views()).at(0).detail(), "One more failure stops writes.");
  Lose("v3");
  Lose("l1");
  StateOf("v1").Clear();
  Node("v1").set_quota_used_bytes(95U << 20);
  Node("v1").set_quota_bytes(100U << 20);
  EXPECT_THAT(Lines(), ElementsAre("No leader: 1 of 3 voters answering; a quorum is 2.",
                                   StartsWith("2 voters down: v2, v3. 1 of 3"),
                                   "Quota nearly full: v1 uses 95% of 100MiB.",
                                   "1 node unreachable: l1", "1 node not ready: v1"));
}

TEST_F(ProblemsTest, CertificatesAreListedOnceAndUpToALimit) {
  for (const char* name : {"v1", "v2"}) Node(name).add_due_certificates("the \"ca\" expires\x1b");
  for (int i = 1; i <= 7; ++i) {
    Node("l" + std::to_string(i)).add_invalid_certificates(std::to_string(i) + " expired");
  }
  EXPECT_THAT(Lines(),
              ElementsAre("Certificate not valid: At l1, 1 expired. At l2, 2 expired. At "
                          "l3, 3 expired. At l4, 4 expired. At l5, 5 expired. And 2 more.",
                          R"(Certificate due for renewal: At v1, v2, the "ca" expires\x1b.)"));
  EXPECT_EQ(HealthOf(views().front()).status, "ready");
  EXPECT_EQ(HealthOf(views().back()).status, "bad certificate");
}

TEST_F(ProblemsTest, StampsThatAreAheadHaveARemedy) {
  Node("v2").set_stamps_ahead_us(3600 * kSecond);
  EXPECT_THAT(Lines(), IsEmpty()) << "only the leader stamps";
  Node("v1").set_stamps_ahead_us(3600 * kSecond);
  EXPECT_THAT(Lines(), ElementsAre(testing::HasSubstr("wait 3600 s, or save and restore")));
}

TEST_F(ProblemsTest, ThePageShowsTheProgressOfAJoin) {
  StateOf("l1").set_ready(false);
  Node("l1").set_unready("joining: replaying the log");
  EXPECT_THAT(Lines(), ElementsAre("1 node not ready: l1"));
  EXPECT_EQ(FindProblems(views()).at(0).detail(), "l1 is joining: replaying the log.");
}

TEST_F(ProblemsTest, AnOldTermsLeaderDoesNotCountButAnUnaskedVoterMayKnowOne) {
  Node("v1").set_attach_mode(2);  // etcd is not blamed without a leader
  StateOf("v2").set_term(2);
  StateOf("v2").set_leader(0);
  EXPECT_THAT(Lines(), ElementsAre(StartsWith("No leader")));
  Lose("v3", NodeReport::CONNECTING);
  EXPECT_THAT(Lines(), IsEmpty());
  EXPECT_FALSE(QuorumOf(views()).has_spare());
}

TEST_F(ProblemsTest, AnArchiveThatCannotRestoreTheLastWritesIsNamed) {
  Node("l1").set_archive_state(static_cast<std::uint64_t>(ArchiveState::kCurrent));
  EXPECT_THAT(Lines(), IsEmpty());
  Node("l1").set_archive_state(static_cast<std::uint64_t>(ArchiveState::kInGap));
  Node("l2").set_archive_state(static_cast<std::uint64_t>(ArchiveState::kBehind));
  Node("l2").set_archive_age_us(90 * kSecond);
  EXPECT_THAT(Lines(), ElementsAre(StartsWith("Archive has a gap: l1."),
                                   StartsWith("Archive is behind: l2 (90 s old).")));
}

TEST_F(ProblemsTest, KeptStoresAreListedWithTheirPaths) {
  SetKeptStores(std::vector<std::string>{"a", "b", "c", "d", "e"}, Node("l1"));
  SetKeptStores(std::vector<std::string>{"f"}, Node("l2"));
  EXPECT_THAT(Lines(), ElementsAre(StartsWith("6 kept stores: l1 (a, b, c, d, ...), l2 (f).")));
}

TEST_F(ProblemsTest, AMemberWithoutAVoteIsNoPartOfTheQuorum) {
  Node("v4").set_nonvoter(1);
  Node("v1").set_nonvoters(1);
  EXPECT_EQ(QuorumOf(views()).voters(), 3);
  EXPECT_EQ(QuorumOf(views()).spare(), 1);
}

TEST_F(ProblemsTest, AlarmsAreThoseOfTheNewestState) {
  Node("v1").set_own_alarms(2);
  StateOf("v1").set_alarms(2);
  EXPECT_THAT(Lines(), ElementsAre(StartsWith("Alarm NOSPACE: Raised for v1.")));
  Node("v1").set_attach_etcd_alarms(2);
  EXPECT_THAT(Lines(), ElementsAre(StartsWith("Alarm NOSPACE in etcd")));
  StateOf("v2").set_applied(1);
  EXPECT_THAT(Lines(), IsEmpty());
}

TEST_F(ProblemsTest, TheLeaderReportsOnAnAttachedEtcd) {
  Node("v2").set_attach_mode(3);
  EXPECT_THAT(Lines(), IsEmpty());
  Figures& leader = Node("v1");
  leader.set_attach_mode(1);
  EXPECT_THAT(Lines(), ElementsAre(StartsWith("etcd unreachable")));
  leader.set_attach_connected(1);
  leader.set_attach_etcd_size_bytes(95);
  leader.set_attach_etcd_quota_bytes(100);
  EXPECT_THAT(Lines(), ElementsAre(StartsWith("etcd at 95%"), StartsWith("Loading from etcd")));
  StateOf("l1").set_alarms(256);
  EXPECT_THAT(Lines(), ElementsAre(StartsWith("Diverged from etcd")));
}

TEST_F(ProblemsTest, ANodeIsLostUnlessAVoterGotItsLastStopNotice) {
  const auto lost = ElementsAre(StartsWith("1 node lost: l\\x1b left"));
  Saw("v1", Kind::kLeft);
  EXPECT_THAT(Lines(), lost);
  Saw("v2", Kind::kStopped);
  EXPECT_THAT(Lines(), IsEmpty());
  Saw("v2", Kind::kLeft);
  EXPECT_THAT(Lines(), lost);
  Saw("v3", Kind::kStopped);
  StateOf("v3").set_leader(0);
  EXPECT_THAT(Lines(), lost) << "v3 is cut off";
  Node("v1").set_clock_us(3601 * kSecond);
  EXPECT_THAT(Lines(), IsEmpty());
}

}  // namespace
}  // namespace coppice::ui
