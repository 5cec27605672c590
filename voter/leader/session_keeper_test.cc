#include "voter/leader/session_keeper.h"

#include <gtest/gtest.h>

#include "common/auth/testing/test_rules.h"

namespace coppice::voter {
namespace {

TEST(SessionKeeper, ANewLeaderTicksWhenTheOldOneWouldHaveAndADuplicateIsIgnored) {
  auth::TestRules rules;
  rules.Apply(auth::RootAndAlice());
  SessionTick due{auth::kTestCluster};
  due.Observe(10 * kSecond, *rules.now);
  SessionKeeper keeper(due, 8 * kSecond, nullptr);
  EXPECT_FALSE(keeper.Step(11 * kSecond - 1, *rules.now));
  keeper.Used(std::vector<std::uint64_t>{9, 4});
  const auth::Change tick = keeper.Step(11 * kSecond, *rules.now).value();
  EXPECT_EQ(tick.used, (std::vector<std::uint64_t>{4, 9}));
  EXPECT_EQ(keeper.Step(keeper.NextDeadline(*rules.now), *rules.now), tick);
  rules.Apply({tick, tick});
  EXPECT_EQ(rules.now->sessions->clock, 1U);
}

TEST(SessionKeeper, DrawsAKeyForAnotherCluster) {
  auth::TestRules rules;
  rules.Apply(auth::RootAndAlice());
  SessionTick due{auth::kTestCluster + 1};
  due.Observe(kSecond, *rules.now);
  SessionKeeper keeper(due, 8 * kSecond, [] { return "new key"; });
  rules.Apply({keeper.Step(kSecond, *rules.now).value()});
  EXPECT_EQ(rules.now->TokenKeyFor(auth::kTestCluster + 1), "new key");
  EXPECT_EQ(rules.now->TokenKeyFor(auth::kTestCluster), "");
}

}  // namespace
}  // namespace coppice::voter
