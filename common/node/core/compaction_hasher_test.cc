#include "common/node/core/compaction_hasher.h"

#include <gtest/gtest.h>

#include <memory>
#include <optional>
#include <utility>

#include "common/mvcc/testing/harness.h"
#include "common/node/testing/test_client.h"

namespace coppice::node {
namespace {

class CompactionHasherTest : public testing::Test, private io::TurnTask {
 protected:
  using Hashed = std::pair<std::uint32_t, Revision>;  // with its compact revision

  // Revisions 2 to 8. The hashes below are etcd 3.7.1's for this history.
  CompactionHasherTest() {
    for (const char* put : {"a1", "b1", "a2", "c1", "a3"}) h.Put(std::string(1, put[0]), put + 1);
    h.Delete(mvcc::testing::Key("b"));
    h.Delete(mvcc::testing::All());
  }
  std::optional<Hashed> HashAt(Revision revision, bool remembered = true) {
    mvcc::HistoryHash out;
    const mvcc::Error error = h.store().HashKv({revision, 0, remembered}, nullptr, out);
    if (error != mvcc::Error::kNone) return std::nullopt;
    return Hashed(out.hash, out.compact_revision);
  }
  void ExpectEtcdsHashes() {
    // No key is left at 8. There etcd remembers another hash than it gave before the compaction.
    // Ours stays the same, or a voter that has not compacted yet would look corrupt.
    EXPECT_EQ(HashAt(8), Hashed(3481983196, 7));
    mvcc::HistoryHash etcds;
    h.store().HashKv({.revision = 8, .remembered = true, .as_etcd = true}, nullptr, etcds);
    EXPECT_EQ(etcds.hash, 2995024033);
    EXPECT_EQ(HashAt(7), Hashed(2818802596, 4));
    EXPECT_EQ(HashAt(4), Hashed(3086679940, 0));
    EXPECT_EQ(HashAt(5), std::nullopt);
    EXPECT_EQ(HashAt(0), Hashed(1084519789, 8));
    EXPECT_EQ(HashAt(8, /*remembered=*/false), HashAt(0));
  }
  bool Erases() {
    h.store().Quiesce(0, true);
    while (h.store().upkeep().CollectGarbage()) {
    }
    return h.store().upkeep().Erased();
  }
  void Settle() {
    hasher.Step(clock.now, CompactionHasher::kDelayMax);
    EXPECT_FALSE(Erases());
    EXPECT_TRUE(host.Work());
    EXPECT_TRUE(Erases());
  }

  mvcc::testing::Harness h{std::make_unique<mvcc::testing::MemoryPlace>(),
                           {.compaction_hashes = CompactionHasher::kRemembered}};
  GivenClock clock;
  io::Loop loop{"test", clock};
  io::Turns turns{loop, *this};
  HeldWork host;
  CompactionHasher hasher{turns, host, h.store()};

 private:
  void OnTurn(Time /*now*/) override {}
};

TEST_F(CompactionHasherTest, HashesOutliveTheErasedRows) {
  for (const Revision revision : {4, 7, 8}) {
    h.Compact(revision);
    Settle();
  }
  ExpectEtcdsHashes();
}

TEST_F(CompactionHasherTest, EachCompactionOfOneBatchIsHashed) {
  std::vector<mvcc::Command> batch;
  for (const Revision revision : {4, 7, 5, 8}) batch.emplace_back(mvcc::CompactOp{revision});
  h.Apply(std::move(batch));
  Settle();
  ExpectEtcdsHashes();
}

TEST_F(CompactionHasherTest, TheAnswerDoesNotDependOnTheWorkersProgress) {
  for (const Revision revision : {4, 7, 8}) h.Compact(revision);
  EXPECT_FALSE(Erases());
  ExpectEtcdsHashes();
}

TEST_F(CompactionHasherTest, OnlyTheLastTenAreRemembered) {
  for (int i = 0; i < 11; ++i) h.Compact(h.Put("k", "v"));
  Settle();
  EXPECT_FALSE(HashAt(9).has_value());
  EXPECT_TRUE(HashAt(10).has_value());
}

TEST_F(CompactionHasherTest, ASlowHashIsSkippedSoThatSpaceIsFreed) {
  for (const Micros limit : {CompactionHasher::kDelayMax, CompactionHasher::kAwaitedDelayMax}) {
    const Revision revision = h.Put("k", "v");
    h.Compact(revision);
    hasher.Step(clock.now, limit);
    hasher.Step(clock.now + limit - 1, limit);
    EXPECT_FALSE(Erases());
    hasher.Step(clock.now + limit, limit);
    EXPECT_TRUE(Erases());
    EXPECT_TRUE(host.Work());
    EXPECT_EQ(HashAt(revision), HashAt(0));
  }
}

TEST_F(CompactionHasherTest, AHashThatIsSkippedWhileItRunsIsNotRemembered) {
  struct Skipping final : mvcc::Effort {
    explicit Skipping(mvcc::testing::Harness& of) : Effort(0, true), harness(of) {}
    std::int64_t More() override {
      harness.store().upkeep().SkipCompactionHashes();
      harness.CollectAll();
      return 1;
    }
    mvcc::testing::Harness& harness;
  } effort(h);
  h.Compact(8);
  h.store().upkeep().HashCompactions(&effort);
  EXPECT_EQ(HashAt(8), HashAt(0));
}

}  // namespace
}  // namespace coppice::node
