// The numbers are what etcd 3.4.23 gave for the same commands; corruption.py compares
// more.

#include <gtest/gtest.h>

#include <memory>
#include <string>
#include <utility>

#include "common/base/crc32c.h"
#include "common/mvcc/etcd_row.h"
#include "common/mvcc/testing/harness.h"

namespace coppice::mvcc {
namespace {

using testing::Harness;
using testing::Key;

template <typename P>
class HashTest : public ::testing::Test {
 protected:
  // Revisions 2 to 7.
  static void Fill(Harness& h) {
    h.Put("a", "1");
    TxnOp txn;
    txn.success.emplace_back(PutOp{.key = "b", .value = "x"});
    txn.success.emplace_back(PutOp{.key = "c", .value = "y"});
    txn.success.emplace_back(DeleteOp{.range = Key("a")});
    h.Apply(std::move(txn));
    h.Put("a", "2");
    h.Put("b", "");
    h.Delete(Key("c"));
    h.Put("d", "4");
  }
  static HistoryHash HashOf(Harness&& h) { return HashOf(h); }
  static HistoryHash HashOf(Harness& h, const HashOp& op = {}) {
    HistoryHash hash;
    EXPECT_EQ(h.store().HashKv(op, nullptr, hash), Error::kNone);
    return hash;
  }

  Harness h{std::make_unique<P>()};
};
using HashPlaces = ::testing::Types<testing::MemoryPlace, testing::RocksDbPlace>;
TYPED_TEST_SUITE(HashTest, HashPlaces);

TYPED_TEST(HashTest, IsEtcdsAtEachRevision) {
  auto& h = this->h;
  this->Fill(h);
  const std::uint32_t hashes[] = {2587454935, 1876231215, 1764817617,
                                  1283600543, 967458431,  1311700405};
  for (Revision revision = 2; revision <= 7; ++revision) {
    EXPECT_EQ(this->HashOf(h, {revision}).hash, hashes[revision - 2]) << revision;
  }
  EXPECT_EQ(this->HashOf(h).revision, 7);
  EXPECT_EQ(this->HashOf(h, {-1}).hash, this->HashOf(Harness(std::make_unique<TypeParam>())).hash);
}

TYPED_TEST(HashTest, IsEtcdsAfterACompactionWhateverIsErased) {
  auto& h = this->h;
  this->Fill(h);
  const auto expect = [&](Revision compact, std::uint32_t hash) {
    EXPECT_EQ(this->HashOf(h, {.compacted = compact}).hash, hash) << "before the compaction";
    h.Compact(compact);
    EXPECT_EQ(this->HashOf(h).hash, hash) << "before rows are erased";
    h.CollectAll();
    EXPECT_EQ(this->HashOf(h).hash, hash) << "after rows are erased";
    EXPECT_EQ(this->HashOf(h).compact_revision, compact);
  };
  expect(6, 711865918);
  for (const char* key : {"a", "b", "d"}) h.Delete(Key(key));
  EXPECT_EQ(this->HashOf(h).hash, 502846579U);
  // No key is left: etcd then hashes the rows that a compaction leaves.
  expect(9, 2029593305);
  expect(10, 1084519789);
}

TYPED_TEST(HashTest, CountsEachRowInOrderWhereverAGroupOfLookupsEnds) {
  constexpr int kKeys = 90;
  auto& h = this->h;
  Revision newest = 0;
  for (int i = 0; i < 150; ++i) {
    newest = h.Put(std::to_string(i % kKeys), std::string(i % 70 == 0 ? 70'000 : 10, 'v'));
  }
  const auto history = h.History(2);
  for (Revision compact = 2; compact <= newest; ++compact) {
    std::uint32_t expected = Crc32c(0, "key");
    for (const EventBatchPtr& batch : history) {
      const bool superseded = batch->revision + kKeys <= newest;
      if (superseded && batch->revision <= compact) continue;
      const Record& record = *batch->events[0].record;
      expected = Crc32c(Crc32c(expected, EtcdKey(record.id(), false)), record.encoded());
    }
    ASSERT_EQ(this->HashOf(h, {.compacted = compact}).hash, expected) << compact;
  }
}

// Compacts at the newest revision whenever the hash has read a row.
class Compacting final : public Effort {
 public:
  explicit Compacting(Harness& h) : Effort(0, true), h_(h) {}

 private:
  std::int64_t More() override {
    h_.Compact(h_.Put("other", "v"));
    h_.CollectAll();
    return 1;
  }
  Harness& h_;
};

TYPED_TEST(HashTest, HoldsWhatCompactionsWouldHaveItForget) {
  auto& h = this->h;
  Harness whole(std::make_unique<TypeParam>());
  this->Fill(h);
  this->Fill(whole);
  h.Compact(6);
  Compacting effort(h);
  HistoryHash hash;
  ASSERT_EQ(h.store().HashKv({}, &effort, hash), Error::kNone);
  while (whole.Put("other", "v") < hash.revision) {
  }
  EXPECT_EQ(hash.hash, this->HashOf(whole, {hash.revision, hash.compact_revision}).hash);
}

}  // namespace
}  // namespace coppice::mvcc
