#include "common/auth/table.h"

#include <gtest/gtest.h>

#include <map>
#include <string>

#include "common/auth/rows.h"
#include "common/base/rng.h"

namespace coppice::auth {
namespace {

using UsersByName = std::map<std::string, const User*>;

UsersByName ContentOf(const Table<User>& table) {
  UsersByName content;
  std::size_t bytes = 0;
  for (const auto& [name, user] : table) {
    EXPECT_TRUE(content.empty() || content.rbegin()->first < name);
    content.emplace(name, user.get());
    bytes += user->bytes;
  }
  EXPECT_EQ(table.size(), content.size());
  EXPECT_EQ(table.bytes(), bytes);
  return content;
}

TEST(Table, ACopyChangesLikeAMapAndLeavesItsOriginalAlone) {
  Rng rng(1);
  Table<User> table;
  UsersByName model;
  for (int round = 0; round < 40; ++round) {
    const Table<User> before = table;
    const UsersByName model_before = model;
    for (int edits = round % 2 == 0 ? 300 : 2; edits > 0; --edits) {
      const std::string name = std::to_string(rng.Below(1500));
      ASSERT_EQ(table.contains(name), model.contains(name));
      if (rng.Chance(0.3)) {
        table.erase(name);
        model.erase(name);
      } else {
        const auto user = MakeUser({.name = name, .password = std::string(rng.Below(9), 'x')});
        PutEntry(table, user);
        model[name] = user.get();
      }
    }
    ASSERT_EQ(ContentOf(table), model);
    ASSERT_EQ(ContentOf(before), model_before);
    UsersByName replayed = model_before;
    table.VisitChangesSince(before, [&](std::string_view name, const User* user) {
      EXPECT_NE(FindEntry(before, name), user);
      replayed.erase(std::string(name));
      if (user != nullptr) replayed.emplace(name, user);
    });
    ASSERT_EQ(replayed, model);
  }
  for (const auto& [name, user] : model) table.erase(name);
  EXPECT_TRUE(ContentOf(table).empty());
  EXPECT_EQ(FindEntry(table, "1"), nullptr);
}

TEST(Table, AChangeCopiesFewEntries) {
  Table<User> table;
  for (int i = 0; i < 5000; ++i) PutEntry(table, MakeUser({.name = std::to_string(i)}));
  Table<User> copy = table;
  PutEntry(copy, MakeUser({.name = "25x"}));
  int copied = 0;
  for (const auto& [name, user] : table) copied += user.use_count() > 1 ? 1 : 0;
  EXPECT_LE(copied, 256);
}

}  // namespace
}  // namespace coppice::auth
