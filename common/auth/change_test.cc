#include "common/auth/change.h"

#include <gtest/gtest.h>

#include <map>

#include "common/auth/rows.h"
#include "common/auth/testing/test_rules.h"

namespace coppice::auth {
namespace {

using RowMap = std::map<std::string, std::string>;

StatusOr<RulesPtr> LoadFrom(const RowMap& rows) {
  return LoadRules([&rows](std::string_view prefix, const RowVisitor& visit) {
    for (const auto& [key, value] : rows) {
      if (key.starts_with(prefix)) visit(key, value);
    }
    return OkStatus();
  });
}

void Store(const Rules& before, const Rules& after, RowMap& rows) {
  WriteChangedRows(before, after, [&rows](const std::string& key, const std::string& value) {
    rows[key] = value;
    if (value.empty()) rows.erase(key);
  });
}

TEST(Change, CountsTheRevisionAsEtcdDoes) {
  TestRules rules;
  EXPECT_EQ(rules.Try(Enable()), mvcc::Error::kRootUserMissing);
  rules.Apply({AddUser("root")});
  EXPECT_EQ(rules.Try(Enable()), mvcc::Error::kRootRoleMissing);
  rules.Apply({GrantRole("root", "root"), GrantRole("root", "root"), Enable(), Enable('x')});
  EXPECT_EQ(rules.now->revision, 3U);
  EXPECT_EQ(rules.now->token_key, Enable().token_key);
  EXPECT_EQ(rules.Try(RevokeRole("root", "root")), mvcc::Error::kInvalidAuthChange);
  EXPECT_EQ(rules.Try({Change::Kind::kDeleteUser, "root"}), mvcc::Error::kInvalidAuthChange);
  rules.Apply({{Change::Kind::kDisable}, {Change::Kind::kDisable}});
  EXPECT_EQ(rules.now->revision, 4U);
  EXPECT_EQ(rules.now->token_key, "");
}

TEST(Change, AGrantReplacesOneOfTheSameRangeAndADeletedRoleLeavesItsUsers) {
  TestRules rules;
  rules.Apply(RootAndAlice());
  rules.Apply({Grant("a", {Right::kRead, "a", "c"}), Grant("a", {Right::kRead, "a", "b"})});
  EXPECT_EQ(rules.now->FindRole("a")->permissions.size(), 2U);
  EXPECT_EQ(rules.now->FindRole("a")->writable.Find("a"), nullptr);
  rules.Apply({{.kind = Change::Kind::kDeleteRole, .role = "a"}, AddRole("a")});
  EXPECT_FALSE(rules.now->FindUser("alice")->HasRole("a"));
}

TEST(Change, RefusesToGrowBeyondTheLimitsAndChangesNothing) {
  TestRules rules;
  const std::string key(kRowBytesMax - 100, 'k');
  for (std::size_t i = 0; i < kRulesBytesMax / kRowBytesMax - 1; ++i) {
    rules.Apply({AddRole(std::to_string(i)), Grant(std::to_string(i), {.key = key})});
  }
  rules.Apply({AddRole("last")});
  const RulesPtr before = rules.now;
  EXPECT_EQ(rules.Try(Grant("0", {.key = std::string(100, 'x')})), mvcc::Error::kRulesTooLarge);
  EXPECT_EQ(rules.Try(Grant("last", {.key = key})), mvcc::Error::kRulesTooLarge);
  EXPECT_EQ(rules.now, before);
}

TEST(Change, AnUnknownKindOrFieldDoesNotDecode) {
  Change change;
  EXPECT_FALSE(DecodeChange({""}, change));
  EXPECT_FALSE(DecodeChange({"\x08\x7f"}, change));
  EXPECT_FALSE(DecodeChange({EncodeChange(AddRole("r")).change + "\xa0\x06\x01"}, change));
}

TEST(Change, IsDescribedWithoutSecretsOrRawText) {
  EXPECT_EQ(Describe(AddUser("a\nb")), R"(added user "a\nb")");
  EXPECT_EQ(Describe(Enable()), "enabled authentication");
}

TEST(Rows, LoadWhatEachChangeWrote) {
  TestRules rules;
  RowMap rows;
  std::vector<Change> changes = RootAndAlice();
  changes.insert(changes.end(), {{Change::Kind::kTick},
                                 AddUser("bob"),
                                 {Change::Kind::kDeleteUser, "alice"},
                                 {.kind = Change::Kind::kDeleteRole, .role = "a"}});
  for (const Change& change : changes) {
    const RulesPtr before = rules.now;
    rules.Apply({change});
    Store(*before, *rules.now, rows);
    RowMap expected;
    RowMap loaded;
    Store({}, *rules.now, expected);
    Store({}, **LoadFrom(rows), loaded);
    EXPECT_EQ(loaded, expected);
  }
}

TEST(Rows, OfABackupHaveNoKeyAndEndEarlierLogins) {
  TestRules rules;
  rules.Apply(RootAndAlice());
  rules.Apply({AddUser("bob")});
  RowMap rows;
  Store({}, *rules.now, rows);
  std::erase_if(rows, [](const auto& row) { return !row.first.starts_with("etcd/"); });
  const RulesPtr restored = *LoadFrom(rows);
  EXPECT_TRUE(restored->enabled);
  EXPECT_EQ(restored->token_key, "");
  EXPECT_EQ(restored->EpochOf(*restored->FindUser("alice")), rules.now->revision);
  rows["etcd/authRoles/a"] = "\xff";
  EXPECT_EQ(LoadFrom(rows).status().code(), StatusCode::kDataLoss);
}

}  // namespace
}  // namespace coppice::auth
