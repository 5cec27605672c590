#include "client/ctl/attach_text.h"

#include <gtest/gtest.h>

namespace coppice::ctl {
namespace {

using Attached = coppice::AttachStatusResponse;

Attached InMode(Attached::Mode mode) {
  Attached status;
  status.set_mode(mode);
  return status;
}

std::string FailureText(const Outcome& outcome) {
  return outcome ? outcome->message : "ok";
}

TEST(AttachStatusText, SaysWhatIsUnknownAndEscapesControlCharacters) {
  Attached status = InMode(Attached::LOADING);
  status.set_activity("loading\nMode: own");
  status.set_problem("\"a\"\x1b[2J\xc2\x9b");
  status.set_cutover_error("too slow");
  EXPECT_EQ(AttachStatusText(status), R"(Mode: loading
etcd: not connected
etcd revision: unknown
Copied revision: 0
Lag: 0s
Last verified hash: none yet
Activity: loading\x0aMode: own
Problem: "a"\x1b[2J\xc2\x9b
Last cutover error: too slow
)");
}

TEST(AttachStatusText, HasALagOnlyWhileTheClusterCopies) {
  EXPECT_EQ(AttachStatusText(InMode(Attached::NONE)), "Mode: none\n");
  EXPECT_NE(AttachStatusText(InMode(Attached::DIVERGED)).find("Lag: unknown\n"), std::string::npos);
  Attached status = InMode(Attached::OWN);
  status.set_cutover_pause_us(31'000);
  EXPECT_EQ(AttachStatusText(status), "Mode: own\nWrite pause: 31ms\n");
}

TEST(AttachStatusText, GivesTheRemedyForADivergedCopy) {
  Attached status = InMode(Attached::DIVERGED);
  EXPECT_TRUE(AttachStatusText(status).ends_with("empty data directories\n"));
}

TEST(DirectUseText, NamesWhatTheSurveyMissed) {
  Attached status = InMode(Attached::FOLLOWING);
  status.set_etcd_members(3);
  EXPECT_EQ(DirectUseText(status), "");
  coppice::EtcdMemberUse& used = *status.add_direct_use();
  used.set_endpoint("a:1");
  used.set_watchers(1);
  used.set_requests(20);
  coppice::EtcdMemberUse& down = *status.add_direct_use();
  down.set_endpoint("b:1");
  down.set_error("refused");
  EXPECT_EQ(DirectUseText(status),
            "Direct use of a:1: 1 watcher, 20 requests in 2s\n"
            "Direct use of b:1: unknown (refused)\n"
            "Not surveyed: 1 of etcd's 3 members, which --attach-etcd does not list\n");
}

TEST(Cutover, StartsOnlyInModeFollowing) {
  EXPECT_FALSE(CheckCutoverCanStart(InMode(Attached::FOLLOWING)));
  for (const auto mode : {Attached::LOADING, Attached::FENCING, Attached::DIVERGED}) {
    EXPECT_TRUE(CheckCutoverCanStart(InMode(mode)));
  }
  Attached status = InMode(Attached::NONE);
  status.set_problem("too old");
  EXPECT_EQ(FailureText(CheckCutoverCanStart(status)),
            "the cluster is not attached to etcd: too old");
}

TEST(Cutover, IsRefusedForDirectUseButNotForAnIncompleteSurvey) {
  Attached status = InMode(Attached::FOLLOWING);
  EXPECT_FALSE(CheckNoDirectUse(status) || SurveyIsComplete(status));
  status.set_etcd_members(2);
  coppice::EtcdMemberUse& first = *status.add_direct_use();
  EXPECT_FALSE(CheckNoDirectUse(status) || SurveyIsComplete(status));
  coppice::EtcdMemberUse& second = *status.add_direct_use();
  EXPECT_TRUE(!CheckNoDirectUse(status) && SurveyIsComplete(status));
  first.set_error("refused");
  EXPECT_FALSE(CheckNoDirectUse(status) || SurveyIsComplete(status));
  second.set_watchers(1);
  EXPECT_TRUE(CheckNoDirectUse(status));
  second.set_watchers(0);
  second.set_requests(1);
  EXPECT_TRUE(CheckNoDirectUse(status));
}

TEST(Cutover, IsPendingWhileItRunsOrEtcdIsFenced) {
  EXPECT_TRUE(CutoverPending(InMode(Attached::FENCING)));
  Attached status = InMode(Attached::FOLLOWING);
  EXPECT_FALSE(CutoverPending(status));
  status.set_cutover_running(true);
  EXPECT_TRUE(CutoverPending(status));
  status.set_mode(Attached::DIVERGED);
  EXPECT_FALSE(CutoverPending(status));
}

TEST(Cutover, NamesWhyItDidNotComplete) {
  EXPECT_FALSE(CheckCutoverCompleted(InMode(Attached::OWN)));
  Attached status = InMode(Attached::FOLLOWING);
  EXPECT_TRUE(
      FailureText(CheckCutoverCompleted(status)).ends_with(": a leader change interrupted it"));
  status.set_cutover_error("too slow");
  EXPECT_TRUE(FailureText(CheckCutoverCompleted(status)).ends_with(": too slow"));
  status.set_problem("etcd may still be fenced");
  EXPECT_TRUE(
      FailureText(CheckCutoverCompleted(status)).ends_with("\nProblem: etcd may still be fenced"));
  status.set_mode(Attached::DIVERGED);
  status.set_problem("a key differs");
  EXPECT_TRUE(
      FailureText(CheckCutoverCompleted(status)).ends_with("diverged from etcd: a key differs"));
}

}  // namespace
}  // namespace coppice::ctl
