#include "proxy/pool/backend_waits.h"

#include <gtest/gtest.h>

#include <utility>

namespace coppice::proxy {
namespace {

class BackendWaitsTest : public testing::Test {
 protected:
  static constexpr NodeId kNode{8};
  static constexpr Micros kStep = 100 * kMillisecond;

  BackendWaitsTest() { Report(); }
  void Pass(Micros time) {
    for (const Time end = now + time; now < end;) waits.Tick(now += kStep);
  }
  void Report(std::vector<Wait> reported = {}) {
    Backend backend;
    backend.heard = true;
    backend.heard_at = now;
    backend.state.id = kNode;
    backend.state.waits = std::move(reported);
    waits.Heard(backend, true);
  }
  load::Delays ReadOf(Micros time) const {
    load::Delays delays;
    waits.Explain(kNode, WaitPath::kReads, now - time, now, delays);
    return delays;
  }
  static load::Delays Second(WaitStage stage, NodeId node = kNode) {
    return {{stage, node, kSecond}};
  }

  Time now = 100 * kSecond;
  BackendWaits waits;
};

TEST_F(BackendWaitsTest, AWaitThatIsReportedRepeatedlyCountsOnceAndUntilNow) {
  for (Micros waited = kStep; waited < kSecond; waited += kStep) {
    Pass(kStep);
    Report({{WaitStage::kRound, WaitPath::kReads, -waited, 0, true}});
  }
  Pass(kStep);
  EXPECT_EQ(ReadOf(kSecond), Second(WaitStage::kRound));
}

TEST_F(BackendWaitsTest, AFrozenBackendIsSilentWhateverItSaysOfItsRoundLater) {
  Pass(kSecond);
  EXPECT_EQ(ReadOf(kSecond), Second(WaitStage::kSilence));
  Report({{WaitStage::kRound, WaitPath::kReads, -kSecond, 0}});
  EXPECT_EQ(ReadOf(kSecond), Second(WaitStage::kSilence));
}

TEST_F(BackendWaitsTest, ApplyExplainsASilence) {
  Pass(kSecond);
  Report({{WaitStage::kApply, WaitPath::kAll, -kSecond, 0}});
  EXPECT_EQ(ReadOf(kSecond), Second(WaitStage::kApply));
}

TEST_F(BackendWaitsTest, APausedProxyDoesNotBlameItsBackend) {
  waits.Tick(now);
  now += kSecond;
  EXPECT_EQ(ReadOf(kSecond), Second(WaitStage::kPause, {}));
  EXPECT_EQ(ReadOf(2 * kSecond).back().stage, WaitStage::kBackend);
}

TEST_F(BackendWaitsTest, TheRareReportsOfAnUnusedBackendAreNoSilence) {
  Pass(4 * kStep);
  for (int i = 0; i < 10; ++i) {
    Pass(kStep);
    Report();
  }
  EXPECT_EQ(ReadOf(kSecond), Second(WaitStage::kBackend));
}

}  // namespace
}  // namespace coppice::proxy
