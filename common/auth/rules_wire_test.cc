#include "common/auth/rules_wire.h"

#include <gtest/gtest.h>

#include "common/auth/testing/test_rules.h"

namespace coppice::auth {
namespace {

std::vector<RulesPtr> History() {
  std::vector<Change> changes = RootAndAlice();
  changes.insert(changes.end(), {AddUser("brief"),
                                 {Change::Kind::kTick},
                                 RevokeRole("alice", "a"),
                                 {Change::Kind::kDeleteUser, "brief"},
                                 GrantRole("alice", "a"),
                                 {Change::Kind::kDisable},
                                 Enable('x')});
  TestRules rules;
  std::vector<RulesPtr> history;
  for (const Change& change : changes) {
    rules.Apply({change});
    history.push_back(rules.now);
  }
  return history;
}

TEST(RulesWire, CarriesNoPasswordHash) {
  EXPECT_EQ(EncodeRulesDelta(nullptr, *History().back()).find("hash of"), std::string::npos);
}

TEST(RulesWire, ADeltaOnAnUnknownBaseChangesNothing) {
  const std::vector<RulesPtr> history = History();
  RulesPtr proxy;
  ReceivedRules connection;
  EXPECT_FALSE(
      ApplyRulesUpdate(EncodeRulesDelta(history[6].get(), *history[7]), proxy, connection));
  EXPECT_FALSE(ApplyRulesUpdate("", proxy, connection));
  EXPECT_EQ(proxy, nullptr);
}

}  // namespace
}  // namespace coppice::auth
