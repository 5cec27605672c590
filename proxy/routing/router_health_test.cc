#include <gtest/gtest.h>

#include "proxy/routing/router.h"

namespace coppice::proxy {
namespace {

class RouterHealthTest : public testing::Test {
 protected:
  RouterHealthTest() { router_.Up(id_); }

  void Report(NodeRole role, bool ready, Micros staleness) {
    replica::NodeState state;
    state.role = role;
    state.ready = ready;
    state.leader = NodeId(1);
    state.staleness = staleness;
    router_.Heard(id_, state, /*now=*/0);
  }

  Router router_{RouterOptions{}};
  const BackendId id_ = router_.Add();
};

TEST_F(RouterHealthTest, ArrivingBytesKeepABackendAliveAndSilenceEndsReadiness) {
  Report(NodeRole::kLearner, /*ready=*/true, kMillisecond);
  router_.BeginTurn(10 * kSecond);
  router_.Received(id_, 10 * kSecond);
  EXPECT_TRUE(router_.Serves(id_) && router_.AnyMakesProgress() && router_.AnyReady());
  router_.BeginTurn(14 * kSecond);
  EXPECT_FALSE(router_.Serves(id_) || router_.AnyMakesProgress() || router_.AnyReady());
}

TEST_F(RouterHealthTest, ASlowVoterMakesProgressButAStalledOneDoesNot) {
  Report(NodeRole::kVoter, /*ready=*/true, 5 * kSecond);
  EXPECT_TRUE(router_.AnyMakesProgress());
  Report(NodeRole::kVoter, /*ready=*/false, 5 * kSecond);
  EXPECT_FALSE(router_.AnyMakesProgress());
}

}  // namespace
}  // namespace coppice::proxy
