#include "common/mvcc/deletes/key_revisions.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <map>
#include <string>

#include "common/base/rng.h"

namespace coppice::mvcc {
namespace {

using Deletes = std::map<std::string, Revision>;

// Few letters, so that keys are often each other's prefixes and neighbours.
std::string AwkwardKey(Rng& rng, std::size_t prefix_size) {
  constexpr std::string_view kLetters("\0a\xff", 3);
  std::string key(prefix_size, rng.Chance(0.5) ? 'a' : '\xff');
  for (std::uint64_t n = 1 + rng.Below(4); n > 0; --n) key.push_back(kLetters[rng.Below(3)]);
  return key;
}

KeyRevisions RandomRun(Rng& rng, std::size_t prefix_size, Deletes& all) {
  Deletes deletes;
  for (std::uint64_t n = rng.Below(20); n > 0; --n) {
    deletes[AwkwardKey(rng, prefix_size)] = rng.Between(2, 9);
  }
  KeyRevisions run;
  for (const auto& [key, revision] : deletes) {
    run.Add(key, revision);
    all[key] = std::max(all[key], revision);
  }
  return run;
}

void CheckRandomRanges(Rng& rng, std::size_t prefix_size, const KeyRevisions& table,
                       const Deletes& all, bool exact) {
  for (int i = 0; i < 30; ++i) {
    const std::string end = rng.Chance(0.5) ? "" : AwkwardKey(rng, prefix_size);
    const KeyRange range = KeyRange::FromWire(AwkwardKey(rng, prefix_size), end);
    if (range.Empty()) continue;
    Revision expected = 0;
    for (const auto& [key, revision] : all) {
      if (range.Contains(key)) expected = std::max(expected, revision);
    }
    ASSERT_GE(table.Highest(range), expected);
    ASSERT_TRUE(!exact || table.Highest(range) == expected);
  }
}

TEST(KeyRevisions, IsExactUntilKeysAreCutOrRangesJoinedAndNeverTooLow) {
  Rng rng(1);
  for (int round = 0; round < 600 && !HasFatalFailure(); ++round) {
    const std::size_t prefix_size = round % 2 == 0 ? 0 : KeyRevisions::kKeyBytesMax - 2;
    Deletes all;
    const KeyRevisions first = RandomRun(rng, prefix_size, all);
    const KeyRevisions merged = KeyRevisions::Merge(first, RandomRun(rng, prefix_size, all));
    KeyRevisions decoded;
    for (std::size_t i = 0; i < merged.size(); i += 3) {
      ASSERT_TRUE(decoded.AppendEncoded(merged.Encode(i, 3)));
    }
    CheckRandomRanges(rng, prefix_size, decoded, all, prefix_size == 0);
    const auto has_key = [&rng](auto /*begin*/, auto /*end*/) { return rng.Chance(0.3); };
    CheckRandomRanges(rng, prefix_size, merged.Coarsened(rng.Below(300), has_key), all, false);
  }
}

TEST(KeyRevisions, HasAFixedEncodingAndRejectsDisorder) {
  KeyRevisions run;
  run.Add("k", 300);
  const std::string bytes("\x01k\xac\x02\x02k\0\0", 8);
  EXPECT_EQ(run.Encode(0, 2), bytes);
  EXPECT_FALSE(run.AppendEncoded(bytes));
  EXPECT_FALSE(KeyRevisions().AppendEncoded(bytes.substr(0, 3)));
}

}  // namespace
}  // namespace coppice::mvcc
