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

TEST(RulesWire, AnUpdateFitsEveryVersionThatAnotherConnectionMayHaveBrought) {
  const std::vector<RulesPtr> history = History();
  for (std::size_t sent = 0; sent < history.size(); ++sent) {
    for (std::size_t next = sent + 1; next < history.size(); ++next) {
      const std::string update = EncodeRulesUpdate(history[sent].get(), *history[next]);
      for (std::size_t has = sent; has < history.size(); ++has) {
        RulesPtr proxy;
        ReceivedRules other;
        ReceivedRules connection;
        ASSERT_TRUE(ApplyRulesUpdate(EncodeRulesUpdate(nullptr, *history[has]), proxy, other));
        ASSERT_TRUE(ApplyRulesUpdate(update, proxy, connection));
        EXPECT_EQ(connection.index, history[next]->index);
        EXPECT_EQ(EncodeRulesUpdate(nullptr, *proxy),
                  EncodeRulesUpdate(nullptr, *history[std::max(has, next)]));
      }
    }
  }
}

TEST(RulesWire, CarriesNoPasswordHash) {
  EXPECT_EQ(EncodeRulesUpdate(nullptr, *History().back()).find("hash of"), std::string::npos);
  EXPECT_EQ(EncodeRulesDelta(nullptr, *History().back()).find("hash of"), std::string::npos);
}

TEST(RulesWire, AnUpdateThatNamesAnUnknownEntryChangesNothing) {
  const std::vector<RulesPtr> history = History();
  RulesPtr proxy;
  ReceivedRules connection;
  EXPECT_FALSE(
      ApplyRulesUpdate(EncodeRulesUpdate(history[6].get(), *history[7]), proxy, connection));
  EXPECT_FALSE(ApplyRulesUpdate("", proxy, connection));
  EXPECT_EQ(proxy, nullptr);
}

}  // namespace
}  // namespace coppice::auth
