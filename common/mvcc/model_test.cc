// Random operations on the store and on a naive model of it, compared at every step, through
// compactions, garbage collection, flushes and crashes.
// COPPICE_MVCC_OPS and COPPICE_MVCC_SEEDS ask for longer runs.

#include "common/mvcc/testing/model.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <cstdlib>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "common/mvcc/leases.h"
#include "common/mvcc/testing/generator.h"
#include "common/mvcc/testing/harness.h"

namespace coppice::mvcc {
namespace {

using testing::Describe;
using testing::Generator;
using testing::Harness;
using testing::Model;
using testing::ToKv;

int FromEnv(const char* name, int otherwise) {
  const char* value = std::getenv(name);
  return value == nullptr ? otherwise : std::atoi(value);
}

constexpr std::size_t kLargeTable = 4U << 20;

class Comparison {
 public:
  Comparison(std::unique_ptr<testing::Place> place, std::uint64_t seed, ValueBudget values,
             std::size_t delete_table_bytes)
      : generator_(seed, 6000),
        harness_(
            std::move(place),
            {.ring_bytes = 200'000, .delete_table_bytes = delete_table_bytes, .values = values}),
        exact_(delete_table_bytes == kLargeTable) {}

  void Run(int operations) {
    while (operations > 0 && !::testing::Test::HasFatalFailure()) {
      operations -= ApplyBatch();
      CompareRead(generator_.NextRange(model_.revision(), model_.compact_revision()));
      if (rng().Chance(0.3)) harness_.store().upkeep().CollectGarbage();
      CompareLastChange(harness_.store());
      if (rng().Chance(0.05)) CompareCursor();
      if (rng().Chance(0.05)) CompareOldList();
      if (rng().Chance(0.05)) CompareRing();
      if (rng().Chance(0.02)) CompareHistory();
      if (rng().Chance(0.01)) {
        ASSERT_TRUE(harness_.store().upkeep().Flush().ok());
      }
      if (rng().Chance(0.001)) harness_.Reopen();
      if (!exact_ && rng().Chance(0.01)) CompareSnapshot();
    }
    harness_.Reopen();
    CompareHistory();
    CompareAll();
  }

 private:
  Rng& rng() { return generator_.rng(); }
  Revision AnyRevision() {
    return rng().Between(std::max<Revision>(model_.compact_revision(), 1), model_.revision());
  }

  int ApplyBatch() {
    const int size = static_cast<int>(rng().Between(1, 12));
    std::vector<Command> commands;
    std::vector<std::string> expected;
    for (int i = 0; i < size; ++i) {
      commands.push_back(generator_.NextCommand(model_.revision(), model_.compact_revision()));
      Aim(commands.back());
      expected.push_back(Describe(model_.Apply(commands.back(), Index(++commands_))));
    }
    if (rng().Chance(0.02)) harness_.FailNextApply();
    const ApplyOutput out = harness_.Apply(std::move(commands));
    EXPECT_EQ(out.results.size(), expected.size());
    for (std::size_t i = 0; i < expected.size(); ++i) {
      EXPECT_EQ(Describe(out.results[i].second), expected[i]);
    }
    CompareRecent(out.events);
    EXPECT_EQ(harness_.View().revision, model_.revision());
    EXPECT_EQ(harness_.View().compact_revision, model_.compact_revision());
    CompareLeases();
    harness_.store().Quiesce(0, true);
    return size;
  }

  // Half of what names the entry that granted a lease names the right one.
  void Aim(Command& command) {
    const auto granted = [this](std::int64_t id) {
      const auto lease = model_.leases().find(id);
      return lease == model_.leases().end() ? Index(1) : lease->second.granted;
    };
    if (rng().Chance(0.5)) return;
    if (auto* revoke = std::get_if<LeaseRevokeOp>(&command)) revoke->granted = granted(revoke->id);
    if (auto* checkpoint = std::get_if<LeaseCheckpointOp>(&command)) {
      for (LeaseCheckpointOp::Item& item : checkpoint->items) item.granted = granted(item.id);
    }
  }

  void CompareLeases() {
    const ReadView& view = harness_.View();
    std::vector<Lease> leases;
    std::int64_t next = 0;
    do {
      next = ListLeases(view, next, 2, leases);
    } while (next != 0);
    ASSERT_EQ(static_cast<std::size_t>(LeaseCount(view)), leases.size());
    ASSERT_EQ(leases.size(), model_.leases().size());
    for (const Lease& lease : leases) {
      ASSERT_EQ(lease, model_.leases().at(lease.id));
      Lease found;
      ASSERT_TRUE(FindLease(view, lease.id, found));
      ASSERT_EQ(lease, found);
    }
    if (leases.empty() || rng().Chance(0.9)) return;
    const std::int64_t id = leases[rng().Below(leases.size())].id;
    std::vector<std::string> expected;
    for (const testing::Kv& kv : model_.RangeAt({.range = testing::All()}, view.revision).kvs) {
      if (kv.lease == id) expected.push_back(kv.key);
    }
    std::vector<std::string> keys;
    VisitLeaseKeys(view, id, [&keys](std::string_view key) {
      keys.emplace_back(key);
      return true;
    });
    ASSERT_EQ(keys, expected);
  }

  // It has many superseded versions, some of them close enough together for a scan.
  void CompareOldList() {
    CompareRead({.range = testing::All(),
                 .limit = rng().Chance(0.5) ? rng().Between(1, 200) : 0,
                 .revision = AnyRevision(),
                 .keys_only = rng().Chance(0.3)});
  }

  void CompareRead(const RangeOp& op) {
    RangeResult expected;
    RangeResult actual;
    const Error error = model_.Range(op, expected);
    ASSERT_EQ(harness_.store().Range(0, harness_.View(), op, actual), error);
    if (error == Error::kNone) {
      ASSERT_EQ(Describe(actual), Describe(expected));
    }
    harness_.store().Quiesce(0, true);
  }

  // The cursor gives the state of when it was made, whether it keeps its view or not. Only a
  // compaction may cut it short, if it does not.
  void CompareCursor() {
    const RangeOp op = generator_.NextRange(model_.revision(), model_.compact_revision());
    RangeResult expected;
    const Error error = model_.Range(op, expected);
    const auto cursor = harness_.store().NewCursor(0, op);
    harness_.store().Quiesce(0, true);
    ASSERT_EQ(cursor->error(), error);
    if (error != Error::kNone) return;
    RangeResult actual;
    actual.revision = cursor->revision();
    actual.count = cursor->count();
    actual.more = cursor->more();
    const bool lets_go = model_.revision() % 2 == 0;
    for (bool going = true; going;) {
      going = cursor->Next(100, actual.kvs);
      if (cursor->error() != Error::kNone) {
        ASSERT_TRUE(lets_go && model_.compact_revision() > actual.revision);
        return;
      }
      if (lets_go) cursor->LetGo();
      ApplyBatch();
      harness_.store().upkeep().CollectGarbage();
    }
    ASSERT_EQ(Describe(actual), Describe(expected));
    ASSERT_EQ(cursor->bytes(), expected.kvs.size());
  }

  void CompareBatch(const EventBatch& batch, bool with_prev) {
    const auto& changes = model_.At(batch.revision);
    ASSERT_EQ(batch.events.size(), changes.size());
    for (std::size_t i = 0; i < changes.size(); ++i) {
      const Event& event = batch.events[i];
      ASSERT_EQ(ToKv(*event.record), changes[i].kv);
      ASSERT_EQ(event.record->tombstone(), changes[i].kv.version == 0);
      ASSERT_EQ(static_cast<bool>(event.prev), with_prev && changes[i].prev.has_value());
      if (event.prev) {
        ASSERT_EQ(ToKv(*event.prev), *changes[i].prev);
      }
    }
  }

  // What the ring has. A predecessor whose value is not in memory may be compacted by now.
  void CompareRecent(std::vector<EventBatchPtr> batches) {
    while (!batches.empty()) {
      std::vector<EventBatchPtr> whole = batches;
      ASSERT_EQ(harness_.store().LoadPredecessors(whole), Error::kNone);
      ASSERT_FALSE(whole.empty());
      for (std::size_t i = 0; i < whole.size(); ++i) {
        const bool erased = whole[i]->revision <= model_.compact_revision();
        if (!batches[i]->lacks_values || !erased) CompareBatch(*whole[i], true);
      }
      batches.erase(batches.begin(), batches.begin() + std::ssize(whole));
    }
  }

  void CompareRing() {
    const Revision from = AnyRevision() + 1;
    std::vector<EventBatchPtr> batches;
    if (!harness_.store().EventsFrom(from, 1000, batches)) return;
    Revision next = from;
    for (const EventBatchPtr& batch : batches) ASSERT_EQ(batch->revision, next++);
    CompareRecent(batches);
    ASSERT_TRUE(next == model_.revision() + 1 || batches.size() == 1000);
  }

  void CompareHistory() {
    const bool with_prev = rng().Chance(0.5);
    Revision next = std::max<Revision>(AnyRevision(), 2);
    const Revision to = rng().Between(next, model_.revision());
    Revision expected = next;
    while (next <= to) {
      std::vector<EventBatchPtr> batches;
      ASSERT_EQ(harness_.store().ScanHistory(next, to, 50, with_prev, batches, next), Error::kNone);
      for (const EventBatchPtr& batch : batches) {
        ASSERT_EQ(batch->revision, expected++);
        CompareBatch(*batch, with_prev && batch->revision > model_.compact_revision());
      }
      ASSERT_EQ(next, expected);
    }
    std::vector<EventBatchPtr> none;
    ASSERT_EQ(
        harness_.store().ScanHistory(model_.compact_revision() - 1, to, 50, with_prev, none, next),
        Error::kCompacted);
  }

  // Sometimes it has no delete table, like a restored store.
  void CompareSnapshot() {
    auto copy = harness_.place().Snapshot(*harness_.store().engine());
    std::vector<KvEngine::Write> erasures;
    const auto add = [&erasures](std::string_view key, std::string_view /*value*/) {
      erasures.push_back({KvEngine::Family::kMeta, std::string(key), "", true});
      return true;
    };
    ASSERT_TRUE(copy->Scan(KvEngine::Family::kMeta, "deletes/", "deletes0", add).ok());
    ASSERT_TRUE(rng().Chance(0.7) || copy->Apply(erasures).ok());
    Harness other(std::make_unique<testing::MemoryPlace>());
    auto prepared = other.store().snapshots().Prepare(std::move(copy));
    ASSERT_TRUE(other.Install(harness_, std::move(prepared).value()).ok());
    for (int i = 0; i < 50; ++i) CompareLastChange(other.store());
  }

  // A table that has room is exact. Any other may only name a later revision.
  void CompareLastChange(const Store& store) {
    const Revision through = model_.compact_revision();
    const KeyRange range = generator_.NextKeyRange();
    if (through < 2 || range.Empty()) return;
    const Revision from = rng().Between(std::max<Revision>(through - 2000, 2), through);
    const auto in_range = [&range](const auto& change) { return range.Contains(change.kv.key); };
    Revision expected = through;
    while (expected >= from && std::ranges::none_of(model_.At(expected), in_range)) --expected;
    const Revision last = std::max(store.LastChange(range, from, through), from - 1);
    ASSERT_GE(last, expected);
    ASSERT_TRUE(!exact_ || last == expected) << last << " instead of " << expected;
  }

  void CompareAll() {
    for (const Revision revision : {Revision{0}, AnyRevision(), AnyRevision()}) {
      const RangeOp op{.range = testing::All(), .revision = revision};
      RangeResult expected;
      ASSERT_EQ(model_.Range(op, expected), Error::kNone);
      ASSERT_EQ(Describe(harness_.Range(op)), Describe(expected));
    }
  }

  Generator generator_;
  Harness harness_;
  const bool exact_;
  Model model_;
  std::uint64_t commands_ = 0;
};

template <typename Place>
void Compare(int operations, ValueBudget values = {},
             std::size_t delete_table_bytes = kLargeTable) {
  const int seeds = FromEnv("COPPICE_MVCC_SEEDS", 1);
  for (int seed = 1; seed <= seeds && !::testing::Test::HasFatalFailure(); ++seed) {
    SCOPED_TRACE("seed " + std::to_string(seed));
    Comparison(std::make_unique<Place>(), static_cast<std::uint64_t>(seed), values,
               delete_table_bytes)
        .Run(FromEnv("COPPICE_MVCC_OPS", operations));
  }
}

// Values leave the memory as soon as they are written: all of them, or all but the latest few.
constexpr ValueBudget kNone{.bytes = 0, .value_min = 1};
constexpr ValueBudget kFew{.bytes = 2000, .value_min = 3};

TEST(ModelMemory, StoreDoesWhatTheModelDoes) {
  Compare<testing::MemoryPlace>(100'000);
}

TEST(ModelMemory, StoreWithoutValuesInMemoryDoesWhatTheModelDoes) {
  Compare<testing::MemoryPlace>(20'000, kNone);
}

TEST(ModelMemory, StoreWithFewValuesInMemoryDoesWhatTheModelDoes) {
  Compare<testing::MemoryPlace>(20'000, kFew);
}

TEST(ModelMemory, StoreWithATinyDeleteTableDoesWhatTheModelDoes) {
  Compare<testing::MemoryPlace>(10'000, {}, 0);
  Compare<testing::MemoryPlace>(20'000, {}, 600);
}

TEST(ModelRocksDb, StoreDoesWhatTheModelDoes) {
  Compare<testing::RocksDbPlace>(10'000);
}

TEST(ModelRocksDb, StoreWithoutValuesInMemoryDoesWhatTheModelDoes) {
  Compare<testing::RocksDbPlace>(5'000, kNone);
}

}  // namespace
}  // namespace coppice::mvcc
