// Store::LookUpHistory gives what a scan gives of the same range.

#include <gtest/gtest.h>

#include <algorithm>
#include <memory>
#include <string>
#include <vector>

#include "common/base/rng.h"
#include "common/mvcc/testing/harness.h"

namespace coppice::replica {
namespace {

using mvcc::testing::Harness;

std::vector<std::string> Described(const std::vector<mvcc::EventBatchPtr>& batches,
                                   const mvcc::KeyRange& range) {
  std::vector<std::string> out;
  for (const mvcc::EventBatchPtr& batch : batches) {
    for (const mvcc::Event& event : batch->events) {
      if (!range.Contains(event.record->key())) continue;
      out.push_back(std::to_string(batch->revision) + (event.record->tombstone() ? "-" : "+") +
                    std::string(event.record->encoded()) +
                    std::string(event.prev == nullptr ? "" : event.prev->encoded()));
    }
  }
  return out;
}

void ExpectLookupsLikeAScan(Harness& store, mvcc::RangeHistoryOp op, std::size_t rows_max) {
  const std::vector<std::string> scanned =
      Described(store.History(op.from, op.with_prev), op.range);
  const Revision to = store.View().revision;
  std::vector<mvcc::EventBatchPtr> batches;
  while (op.from <= to) {
    mvcc::RangeHistory found;
    ASSERT_EQ(store.store().LookUpHistory(op, to, rows_max, found), mvcc::Error::kNone);
    ASSERT_GT(found.next, op.from);
    ASSERT_LE(found.batches.size(), rows_max);
    batches.insert(batches.end(), found.batches.begin(), found.batches.end());
    op.from = found.next;
  }
  EXPECT_EQ(Described(batches, mvcc::testing::All()), scanned);
}

TEST(WatchLookup, EqualsAScanThroughDeletesCompactionsAndRestarts) {
  for (std::uint64_t seed = 1; seed <= 4; ++seed) {
    SCOPED_TRACE(seed);
    Rng rng(seed);
    mvcc::StoreOptions options;
    if (seed % 2 == 0) options.values = {.bytes = 0, .value_min = 1};
    Harness store(std::make_unique<mvcc::testing::MemoryPlace>(), options);
    const auto key = [&] { return std::to_string(1000 + rng.Below(seed <= 2 ? 10 : 300)); };
    const auto range = [&] {
      const std::string a = key();
      const std::string b = key();
      if (rng.Chance(0.3)) return mvcc::testing::Key(a);
      return mvcc::testing::Between(std::min(a, b), std::max(a, b) + "0");
    };
    Revision compacted = 1;
    for (int step = 0; step < 1000 && !HasFailure(); ++step) {
      store.Put(key(), std::to_string(step));
      if (rng.Chance(0.05)) store.Delete(range());
      if (rng.Chance(0.005)) store.Reopen();
      if (rng.Chance(0.01)) {
        compacted = rng.Between(compacted + 1, store.View().revision);
        ASSERT_EQ(store.Compact(compacted), mvcc::Error::kNone);
        if (rng.Chance(0.7)) store.CollectAll();
      }
      if (!rng.Chance(0.1)) continue;
      const Revision from =
          rng.Chance(0.3) ? compacted : rng.Between(compacted, store.View().revision);
      ExpectLookupsLikeAScan(store, {.range = range(), .from = from, .with_prev = rng.Chance(0.5)},
                             1 + rng.Below(20));
    }
    mvcc::RangeHistory none;
    EXPECT_EQ(store.store().LookUpHistory({.range = range(), .from = compacted - 1}, 9, 9, none),
              mvcc::Error::kCompacted);
  }
}

}  // namespace
}  // namespace coppice::replica
