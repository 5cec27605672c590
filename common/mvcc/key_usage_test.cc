#include "common/mvcc/key_usage.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <map>
#include <memory>
#include <random>
#include <string>
#include <vector>

#include "common/mvcc/testing/harness.h"

namespace coppice::mvcc {
namespace {

// Keeps every version of every key beside the store.
class KeyUsageTest : public ::testing::Test {
 protected:
  struct Change {
    Revision revision;
    bool deletes;
  };

  void Put(const std::string& key, std::size_t size) {
    changes[key].push_back({h.Put(key, std::string(size, 'v')), false});
  }
  void Delete(const KeyRange& range) {
    h.Delete(range);
    for (auto& [key, list] : changes) {
      if (range.Contains(key) && !list.back().deletes) list.push_back({h.View().revision, true});
    }
  }
  void Compact(Revision revision) {
    if (h.Compact(revision) == Error::kNone) compacted = revision;
  }
  KeyUsageResult Measure(const KeyUsageOp& op) {
    Effort effort(INT64_MAX);
    return MeasureKeyUsage(h.View(), op, effort);
  }

  static std::string GroupOf(const std::string& key, const KeyUsageOp& op) {
    std::string group = key;
    std::uint32_t seen = 0;
    for (std::size_t i = op.prefix.size() + 1; i < key.size(); ++i) {
      if (key[i] == op.separator && ++seen <= op.depth) group = key.substr(0, i + 1);
    }
    return group;
  }

  // Leaves out history_bytes.
  std::map<std::string, KeyUsage> Expected(const KeyUsageOp& op) {
    std::map<std::string, KeyUsage> groups;
    for (const auto& [key, list] : changes) {
      if (!key.starts_with(op.prefix)) continue;
      KeyUsage& usage = groups[GroupOf(key, op)];
      usage.keys += list.back().deletes ? 0 : 1;
      usage.bytes += static_cast<std::int64_t>(h.Range(testing::Get(key)).kvs.size());
      for (std::size_t i = 0; i < list.size(); ++i) {
        const std::size_t obsoleted_by = list[i].deletes ? i : i + 1;
        if (obsoleted_by < list.size() && list[obsoleted_by].revision > compacted) {
          ++usage.history_versions;
        }
      }
    }
    std::erase_if(groups, [](const auto& group) { return group.second == KeyUsage(); });
    return groups;
  }

  void ExpectModel(KeyUsageOp op) {
    op.limit = SIZE_MAX;
    const KeyUsageResult all = Measure(op);
    std::map<std::string, KeyUsage> got;
    std::int64_t before = INT64_MAX;
    for (KeyGroup group : all.groups) {
      const std::int64_t size = op.by_history ? group.usage.history_bytes : group.usage.bytes;
      ASSERT_LE(size, before);
      before = size;
      ASSERT_EQ(group.usage.history_bytes > 0, group.usage.history_versions > 0);
      group.usage.history_bytes = 0;
      ASSERT_TRUE(got.emplace(group.prefix, group.usage).second) << group.prefix;
    }
    ASSERT_TRUE(got == Expected(op)) << op.prefix << " at depth " << op.depth;

    op.limit = 3;
    const KeyUsageResult few = Measure(op);
    ASSERT_EQ(few.groups.size(), std::min(op.limit, all.groups.size()));
    std::int64_t bytes = few.rest.bytes;
    for (std::size_t i = 0; i < few.groups.size(); ++i) {
      EXPECT_EQ(few.groups[i].prefix, all.groups[i].prefix);
      bytes += few.groups[i].usage.bytes;
    }
    EXPECT_EQ(few.rest_groups, static_cast<std::int64_t>(all.groups.size() - few.groups.size()));
    EXPECT_EQ(bytes, all.total.bytes);
    EXPECT_EQ(few.total, all.total);
  }

  testing::Harness h{std::make_unique<testing::MemoryPlace>()};
  std::map<std::string, std::vector<Change>> changes;
  Revision compacted = 0;
};

TEST_F(KeyUsageTest, MatchesAModel) {
  std::mt19937 random(1);
  const std::vector<std::string> starts = {"", "/", "/a/", "/a/b/", "/a/b/", "/b/a/", "\xff"};
  const auto key = [&](std::size_t length) {
    std::string out = starts[random() % starts.size()];
    while (length-- > 0) out += std::string_view("ab/\0\xff", 5)[random() % 5];
    return out;
  };
  for (int round = 0; round < 12; ++round) {
    for (int i = round % 3 == 0 ? 3000 : 20; i > 0; --i) Put(key(1 + random() % 7), random() % 200);
    const std::string deleted = key(2);
    Delete(testing::Between(deleted, deleted + "b"));
    if (round % 2 == 1) Compact(h.View().revision - static_cast<Revision>(random() % 30));
    if (round % 4 == 3) h.CollectAll();
    for (std::uint32_t depth = 1; depth <= 4; ++depth) {
      ExpectModel({.depth = depth});
      const std::string prefix = key(random() % 2);
      ExpectModel({prefix, depth, random() % 4 == 0 ? '\xff' : '/', 0, random() % 2 == 0});
    }
  }
}

// A leaf stores at most 52 bytes of what its keys begin with.
TEST_F(KeyUsageTest, FindsSeparatorsInAndAfterWhatALeafsKeysShare) {
  const std::string long_start = "c/" + std::string(60, 'c') + "/";
  for (const std::string& start : {std::string("a"), std::string("b/b/"), long_start}) {
    for (int i = 1000; i < 1300; ++i) {
      const std::string key = start + std::to_string(i);
      Put(key, 1);
      if (i % 7 == 0) Put(key + "/x/y", 1);
      if (i % 11 == 0) Put(key, 2);
      if (i % 13 == 0) Delete(testing::Key(key));
    }
  }
  for (std::uint32_t depth = 1; depth <= 4; ++depth) {
    for (const char* prefix : {"", "a11", "a1106", "b", "b/b", "b/b/12", "c/c"}) {
      ExpectModel({.prefix = prefix, .depth = depth});
    }
  }
}

TEST_F(KeyUsageTest, RanksKeysWithoutASeparatorAmongGroups) {
  for (const char* key : {"a/1", "bbb", "ccc", "ddd", "fff"}) Put(key, 1);
  Put("eee", 2);
  const KeyUsageResult result = Measure({.limit = 3});
  ASSERT_EQ(result.groups.size(), 3U);
  EXPECT_EQ(result.groups[0].prefix, "eee");
  EXPECT_EQ(result.groups[1].prefix, "a/");
  EXPECT_EQ(result.groups[2].prefix, "bbb");
  EXPECT_EQ(result.rest_groups, 3);
  EXPECT_EQ(Measure({.limit = 0}).rest, result.total);
  Put("fff", 1);
  EXPECT_EQ(Measure({.by_history = true}).groups.at(0).prefix, "fff");
}

// Enough keys for inner nodes that lie within one group.
TEST_F(KeyUsageTest, AddsCompactedSubtreesBetweenChangedLeaves) {
  for (int i = 10'000; i < 22'000; ++i) Put("a/" + std::to_string(i), 1);
  Put("b/1", 1);
  Compact(h.View().revision);
  for (int i = 10'000; i < 22'000; i += 170) Put("a/" + std::to_string(i), 2);
  ExpectModel({});
}

TEST_F(KeyUsageTest, CountsOldVersionsAtTheirOwnSize) {
  Put("shrunk/a", 1000);
  Put("shrunk/a", 1);
  Put("gone/a", 5000);
  Delete(testing::Key("gone/a"));
  const KeyUsageResult result = Measure({.limit = 2, .by_history = true});
  ASSERT_EQ(result.groups.size(), 2U);
  EXPECT_EQ(result.groups[0].usage, (KeyUsage{0, 0, 2, 5017 + 10}));
  EXPECT_EQ(result.groups[1].usage, (KeyUsage{1, result.total.bytes, 1, 1019}));
}

TEST_F(KeyUsageTest, IgnoresWritesAfterItsView) {
  for (int i = 0; i < 2; ++i) Put("a", 1);
  const ViewPtr view = h.store().Pin(0);
  for (int i = 0; i < 2; ++i) Put("a", 1);
  Effort effort(INT64_MAX);
  EXPECT_EQ(MeasureKeyUsage(*view, {}, effort).total.history_versions, 1);
}

TEST_F(KeyUsageTest, StopsWithItsEffortAndSkipsCompactedSubtrees) {
  for (int i = 0; i < 5000; ++i) Put("a/" + std::to_string(i), 1);
  Effort effort(1000);
  EXPECT_LT(MeasureKeyUsage(h.View(), {}, effort).total.keys, 5000);
  EXPECT_TRUE(effort.over());
  Compact(h.View().revision);
  effort.Reset(1000);
  EXPECT_EQ(MeasureKeyUsage(h.View(), {}, effort).total.keys, 5000);
  EXPECT_FALSE(effort.over());
}

}  // namespace
}  // namespace coppice::mvcc
