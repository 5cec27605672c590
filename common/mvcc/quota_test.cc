#include "common/mvcc/quota.h"

#include <gtest/gtest.h>

#include "common/mvcc/testing/harness.h"

namespace coppice::mvcc {
namespace {

TEST(Quota, CompactedVersionsStopCountingBeforeTheEngineFreesThem) {
  testing::Harness h(std::make_unique<testing::RocksDbPlace>());
  const auto used = [&h] { return QuotaUsedBytes(h.store(), h.store().DiskBytes()); };
  Revision revision = 0;
  for (int i = 0; i < 20; ++i) revision = h.Put("k", std::string(100'000, 'v'));
  EXPECT_GT(used(), 2'000'000U);
  ASSERT_EQ(h.Compact(revision), Error::kNone);
  h.CollectAll();
  EXPECT_GT(h.store().DiskBytes(), 2'000'000U);
  EXPECT_LT(used(), 200'000U);
}

TEST(Quota, TheCountOfHistoryMatchesARecountAtRestart) {
  testing::Harness h(std::make_unique<testing::MemoryPlace>(), {.values = {.bytes = 2000}});
  for (std::size_t i = 0; i < 200; ++i) {
    if (i % 11 == 0) h.FailNextApply();
    const Revision revision = h.Put(std::to_string(i % 7), std::string(i * 9, 'v'));
    if (i % 13 == 0) h.Delete(testing::Between("2", "5"));
    if (i % 60 == 0) h.Compact(revision);
  }
  h.CollectAll();
  const std::uint64_t counted = h.store().HistoryBytes();
  ASSERT_TRUE(h.store().upkeep().Flush().ok());
  h.Reopen();
  EXPECT_EQ(h.store().HistoryBytes(), counted);
}

TEST(Quota, ATransactionGrowsByItsLargerBranchAndADeleteNotAtAll) {
  const PutOp large{"k", std::string(1000, 'v')};
  TxnOp txn;
  txn.success.emplace_back(PutOp{"k", "v"});
  txn.failure.emplace_back(large);
  EXPECT_EQ(GrowthOf(std::move(txn)), GrowthOf(large));
  EXPECT_EQ(GrowthOf(DeleteOp{testing::All()}), 0U);
}

}  // namespace
}  // namespace coppice::mvcc
