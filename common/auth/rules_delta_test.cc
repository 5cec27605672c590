#include <gtest/gtest.h>

#include <string>

#include "common/auth/rules_wire.h"
#include "common/auth/testing/test_rules.h"

namespace coppice::auth {
namespace {

using namespace std::string_literals;

class RulesDelta : public testing::Test {
 protected:
  RulesDelta() { rules.Apply(RootAndAlice()); }
  bool Send(const RulesPtr& sent, const RulesPtr& next, ReceivedRules& over) {
    return ApplyRulesUpdate(EncodeRulesDelta(sent.get(), *next), proxy, over);
  }
  // Returns whether the changes make the backend, and the proxy, check their watches again.
  bool Rechecks(const std::vector<Change>& changes) {
    const RulesPtr before = rules.now;
    EXPECT_TRUE(Send(nullptr, before, first));
    rules.Apply(changes);
    EXPECT_TRUE(Send(before, rules.now, first));
    EXPECT_EQ(PolicyVersion(proxy.get()), PolicyVersion(rules.now.get()));
    return PolicyVersion(before.get()) != PolicyVersion(rules.now.get());
  }

  TestRules rules;
  RulesPtr proxy;
  ReceivedRules first;
  ReceivedRules second;
};

TEST_F(RulesDelta, HasTheseBytes) {
  const RulesPtr before = rules.now;
  rules.Apply({{Change::Kind::kDeleteUser, "alice"}, AddUser("bo"), AddRole("r")});
  rules.Tick();
  EXPECT_EQ(EncodeRulesDelta(before.get(), *rules.now),
            "\x0a\x2c\x08\x0b\x10\x01\x18\x0a\x20\x07\x2a\x20" + std::string(32, 'k') +
                "\x30\x05"
                "\x28\x08"
                "\x30\x07"
                "\x3a\x17\x1a\x05"
                "alice\x12\x0e\x09\0\0\0\0\0\0\0\x0a\x02"
                "bo\x22\x00"
                "\x42\x05\x12\x03\x0a\x01r"
                "\x4a\x0c\x01\0\0\0\0\0\0\0\x01\0\0\0"s);
}

TEST_F(RulesDelta, AUserFromAnotherBackendIsDroppedAlthoughThisOneNeverSentIt) {
  const RulesPtr before = rules.now;
  ASSERT_TRUE(Send(nullptr, before, first));
  rules.Apply({AddUser("brief")});
  ASSERT_TRUE(Send(nullptr, rules.now, second));
  ASSERT_NE(proxy->FindUser("brief"), nullptr);
  rules.Apply({{Change::Kind::kDeleteUser, "brief"}});
  ASSERT_TRUE(Send(before, rules.now, first));
  EXPECT_EQ(proxy->FindUser("brief"), nullptr);
}

TEST_F(RulesDelta, AfterAMissedOneChangesNothing) {
  const RulesPtr before = rules.now;
  ASSERT_TRUE(Send(nullptr, before, first));
  rules.Apply({RevokeRole("alice", "a")});
  const RulesPtr missed = rules.now;
  rules.Apply({AddUser("bob")});
  EXPECT_FALSE(Send(missed, rules.now, first));
  EXPECT_FALSE(Send(before, rules.now, second));
  EXPECT_EQ(proxy->index, before->index);
  EXPECT_EQ(first.base->index, before->index);
}

TEST_F(RulesDelta, ConnectionsAtOneIndexShareTheirRules) {
  ASSERT_TRUE(Send(nullptr, rules.now, first));
  ASSERT_TRUE(Send(nullptr, rules.now, second));
  EXPECT_EQ(first.base, proxy);
  EXPECT_EQ(second.base, proxy);
}

TEST_F(RulesDelta, RestoredRulesAreNotMistakenForEmptyOnes) {
  Rules copy = *rules.now;
  copy.index = Index();
  const auto restored = std::make_shared<const Rules>(copy);
  const auto empty = std::make_shared<const Rules>();
  ASSERT_TRUE(Send(nullptr, restored, first));
  ASSERT_TRUE(Send(restored, empty, first));
  rules.Apply({{Change::Kind::kDeleteUser, "alice"}});
  ASSERT_TRUE(Send(empty, rules.now, first));
  EXPECT_EQ(EncodeRulesDelta(nullptr, *proxy), EncodeRulesDelta(nullptr, *rules.now));
}

TEST_F(RulesDelta, OnlyAChangeThatCanTakeARightAwayRechecksWatches) {
  EXPECT_FALSE(Rechecks({AddUser("bob"),
                         AddRole("b"),
                         GrantRole("bob", "b"),
                         Grant("b", {Right::kReadWrite, "b"}),
                         {Change::Kind::kTick}}));
  EXPECT_TRUE(Rechecks({Grant("b", {Right::kWrite, "b"}), AddUser("carol")}));
  EXPECT_TRUE(Rechecks(
      {{.kind = Change::Kind::kRevokePermission, .role = "b", .permission = {.key = "b"}}}));
  EXPECT_TRUE(Rechecks({RevokeRole("bob", "b")}));
  EXPECT_TRUE(Rechecks({{Change::Kind::kDeleteRole, "", "a"}}));
  EXPECT_TRUE(Rechecks({{Change::Kind::kSetPassword, "bob"}}));
  EXPECT_TRUE(Rechecks({{Change::Kind::kDeleteUser, "bob"}}));
  EXPECT_TRUE(Rechecks({{Change::Kind::kDisable}, Enable('x')}));
  EXPECT_TRUE(Rechecks({{.kind = Change::Kind::kImport, .revision = 99, .enabled = true}}));
}

}  // namespace
}  // namespace coppice::auth
