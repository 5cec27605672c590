// Readers on other loops while the writer applies, compacts, collects garbage, flushes, and has a
// snapshot take the place of all that. The
// writer keeps a few keys equal in every revision; a reader that sees a torn or freed state
// notices, and so do ThreadSanitizer and AddressSanitizer.

#include <gtest/gtest.h>

#include <algorithm>
#include <atomic>
#include <memory>
#include <string>
#include <thread>
#include <utility>
#include <vector>

#include "common/mvcc/testing/harness.h"

namespace coppice::mvcc {
namespace {

using testing::Between;
using testing::Harness;
using testing::Kv;
using testing::ParseKvs;

constexpr int kEqualKeys = 8;
constexpr int kRounds = 3000;
constexpr int kReaders = 3;

void ExpectEqualKeys(std::string_view framed, Revision at_least) {
  const std::vector<Kv> kvs = ParseKvs(framed);
  ASSERT_EQ(kvs.size(), kEqualKeys);
  for (const Kv& kv : kvs) {
    ASSERT_EQ(kv.value, kvs[0].value);
    ASSERT_EQ(kv.mod, kvs[0].mod);
    ASSERT_GE(kv.mod, at_least);
  }
}

class Concurrency : public ::testing::Test {
 protected:
  explicit Concurrency(
      std::unique_ptr<testing::Place> ahead = std::make_unique<testing::MemoryPlace>(),
      std::unique_ptr<testing::Place> place = std::make_unique<testing::MemoryPlace>(),
      ValueBudget values = {})
      : ahead_(std::move(ahead)),
        h_(std::move(place), {.ring_bytes = 100'000, .loops = 2 + kReaders, .values = values}) {}

  void Write(Harness& h, int round) {
    TxnOp txn;
    for (int i = 0; i < kEqualKeys; ++i) {
      txn.success.emplace_back(
          PutOp{.key = "equal/" + std::to_string(i), .value = std::to_string(round)});
    }
    std::vector<Command> commands;
    commands.emplace_back(std::move(txn));
    const std::string other = "other/" + std::to_string(round % 700);
    if (round % 3 == 0) {
      commands.emplace_back(DeleteOp{.range = testing::Key(other)});
    } else {
      commands.push_back(testing::MakePut(other, "v"));
    }
    if (round % 50 == 49) commands.emplace_back(CompactOp{last_ - 20});
    last_ = h.Apply(std::move(commands)).results.back().second.revision;
    h.store().upkeep().CollectGarbage();
    if (round % 10 == 0) h.store().PublishFresh(round);
    if (round % 100 == 0) {
      ASSERT_TRUE(h.store().upkeep().Flush().ok());
    }
  }

  // `h_` follows `ahead_`; again and again it falls behind, and goes on from a snapshot.
  void WriteAndInstall(int rounds) {
    for (int round = 20; round < rounds; ++round) {
      Write(ahead_, round);
      if (round % 40 < 30) {
        h_.Follow(ahead_);
        h_.store().upkeep().CollectGarbage();
      } else if (round % 40 == 39) {
        std::unique_ptr<Generation> snapshot;
        std::thread other([&] { snapshot = h_.Prepare(ahead_).value(); });
        h_.Follow(ahead_, 5);
        other.join();
        ASSERT_TRUE(h_.Install(ahead_, std::move(snapshot)).ok());
      }
      h_.store().snapshots().TakeRetired();
    }
  }

  void FlushAllTheTime() {
    Store& store = h_.store();
    while (!done_) {
      const Index flushed = store.upkeep().flushed();
      ASSERT_TRUE(store.upkeep().Flush().ok());
      ASSERT_GE(store.upkeep().flushed(), flushed);
      ASSERT_TRUE(store.upkeep().Defragment().ok());
      ASSERT_GT(store.KeyCount(), 0U);
      ASSERT_GT(store.DiskBytes(), 0U);
    }
  }

  // As watches do: every revision once, from the ring or from history, but for what is compacted.
  void FollowEvents(int loop) {
    Store& store = h_.store();
    Revision next = 2;
    for (bool end = false; !end;) {
      const bool done = done_;
      const ReadView& view = store.View(loop);
      const Revision to = view.revision;
      next = std::max(next, view.compact_revision);
      store.Quiesce(loop, true);
      std::vector<EventBatchPtr> batches;
      if (!store.EventsFrom(next, 100, batches)) {
        Revision after = 0;
        const Error error = store.ScanHistory(next, to, 100, true, batches, after);
        if (error == Error::kCompacted) continue;
        ASSERT_EQ(error, Error::kNone);
      }
      ASSERT_EQ(store.LoadPredecessors(batches), Error::kNone);
      for (const EventBatchPtr& batch : batches) ASSERT_EQ(batch->revision, next++);
      end = done && next > to;
    }
  }

  void Read(int loop) {
    Store& store = h_.store();
    Revision seen = 0;
    for (int turn = 0; !done_; ++turn) {
      const ReadView& view = store.View(loop);
      ASSERT_GE(view.revision, seen);
      seen = view.revision;
      const RangeOp op{.range = Between("equal/", "equal0")};
      RangeResult now;
      ASSERT_EQ(store.Range(loop, view, op, now), Error::kNone);
      ExpectEqualKeys(now.kvs, 2);
      ReadOld(loop, view);
      if (turn % 16 == 0) ReadSlowly(loop, turn % 32 == 0);
      if (turn % 16 == 4) ReadBeside(loop);
      if (turn % 16 == 8) Follow(seen);
      store.Quiesce(loop, turn % 2 == 0);
    }
    store.Quiesce(loop, true);
  }

  void ReadOld(int loop, const ReadView& view) {
    const Revision revision = std::max(view.revision - 15, view.compact_revision);
    if (revision < 10) return;
    RangeResult old;
    const RangeOp op{.range = Between("equal/", "equal0"), .revision = revision};
    ASSERT_EQ(h_.store().Range(loop, view, op, old), Error::kNone);
    ExpectEqualKeys(old.kvs, 2);
  }

  void ReadSlowly(int loop, bool lets_go) {
    const auto cursor = h_.store().NewCursor(loop, {.range = Between("equal/", "equal0")});
    std::string kvs;
    do {
      h_.store().Quiesce(loop, true);
      std::this_thread::yield();
      if (lets_go) cursor->LetGo();
    } while (cursor->Next(1, kvs));
    h_.store().View(loop);
    if (lets_go && cursor->error() == Error::kCompacted) return;
    ASSERT_EQ(kvs.size(), cursor->bytes());
    ExpectEqualKeys(kvs, 2);
  }

  // A view may be read on another thread while it is pinned.
  void ReadBeside(int loop) {
    const ViewPtr view = h_.store().Pin(loop);
    h_.store().Quiesce(loop, true);
    std::thread reader([this, view] {
      RangeResult out;
      const RangeOp op{.range = Between("equal/", "equal0"),
                       .sort_order = SortOrder::kDescend,
                       .sort_target = SortTarget::kValue};
      ASSERT_EQ(h_.store().Range(*view, op, out, nullptr), Error::kNone);
      ExpectEqualKeys(out.kvs, 2);
    });
    reader.join();
    h_.store().View(loop);
  }

  void Follow(Revision seen) {
    std::vector<EventBatchPtr> batches;
    Revision next = seen;
    const Error error = h_.store().ScanHistory(seen - 5, seen, 100, true, batches, next);
    if (error == Error::kNone && seen > 10) {
      ASSERT_EQ(next, seen + 1);
    }
    if (h_.store().EventsFrom(seen, 10, batches)) {
      ASSERT_EQ(batches.back()->events.empty(), false);
    }
    HistoryHash hash;
    ASSERT_EQ(h_.store().HashKv({}, nullptr, hash), Error::kNone);
  }

  void WriteUnderReaders() {
    for (int round = 0; round < 20; ++round) Write(h_, round);
    std::vector<std::thread> readers;
    for (int loop = 1; loop <= kReaders; ++loop) readers.emplace_back([this, loop] { Read(loop); });
    for (int round = 20; round < kRounds; ++round) Write(h_, round);
    done_ = true;
    for (std::thread& reader : readers) reader.join();
  }

  void InstallUnderReaders(int rounds) {
    for (int round = 0; round < 20; ++round) Write(ahead_, round);
    h_.Follow(ahead_);
    std::vector<std::thread> others;
    for (int loop = 1; loop <= kReaders; ++loop) others.emplace_back([this, loop] { Read(loop); });
    others.emplace_back([this] { FollowEvents(1 + kReaders); });
    others.emplace_back([this] { FlushAllTheTime(); });
    WriteAndInstall(rounds);
    done_ = true;
    for (std::thread& other : others) other.join();
    ASSERT_TRUE(h_.store().upkeep().Flush().ok());
    EXPECT_EQ(h_.store().upkeep().flushed(), h_.View().applied);
    EXPECT_EQ(h_.store().upkeep().unflushed_bytes(), 0U);
  }

  // Of its loops 0 is the writer's, the last one that of FollowEvents.
  Harness ahead_;
  Harness h_;
  std::atomic<bool> done_{false};
  Revision last_ = 1;
};

TEST_F(Concurrency, ReadersSeeWholeRevisionsWhileTheWriterGoesOn) {
  WriteUnderReaders();
}

TEST_F(Concurrency, SnapshotsAreInstalledUnderReaders) {
  InstallUnderReaders(kRounds);
}

// Values come and go under the readers.
class ConcurrencyWithoutValues : public Concurrency {
 protected:
  ConcurrencyWithoutValues()
      : Concurrency(std::make_unique<testing::MemoryPlace>(),
                    std::make_unique<testing::MemoryPlace>(), {.bytes = 20, .value_min = 1}) {}
};

TEST_F(ConcurrencyWithoutValues, ReadersSeeWholeRevisionsWhileTheWriterGoesOn) {
  WriteUnderReaders();
}

TEST_F(ConcurrencyWithoutValues, SnapshotsAreInstalledUnderReaders) {
  InstallUnderReaders(kRounds / 3);
}

class ConcurrencyOnDisk : public Concurrency {
 protected:
  ConcurrencyOnDisk()
      : Concurrency(std::make_unique<testing::RocksDbPlace>(),
                    std::make_unique<testing::RocksDbPlace>()) {}
};

TEST_F(ConcurrencyOnDisk, SnapshotsAreInstalledUnderReaders) {
  InstallUnderReaders(400);
}

}  // namespace
}  // namespace coppice::mvcc
