// Compares the estimated cost of a delete with what the servers' allocator hands out.
#include <fmt/format.h>
#include <gtest/gtest.h>
#include <jemalloc/jemalloc.h>

#include <memory>
#include <string>
#include <vector>

#include "common/base/rng.h"
#include "common/mvcc/rocksdb/rocksdb_engine.h"
#include "common/mvcc/testing/harness.h"

namespace coppice::mvcc::testing {
namespace {

constexpr std::uint64_t kKeys = 100'000;

class SmallBufferPlace final : public Place {
 public:
  std::unique_ptr<KvEngine> Open() override {
    return OpenRocksDb(place_.NewPath(), {.write_buffer_bytes = 8U << 20}).value();
  }
  void Crash() override {}

 private:
  RocksDbPlace place_;
};

class FootprintTest : public ::testing::Test {
 protected:
  void PutAll(std::int64_t lease) {
    Rng rng(1);
    std::vector<Command> puts;
    for (std::uint64_t i = 0; i < kKeys; ++i) {
      puts.emplace_back(PutOp{.key = fmt::format("/fleet/hosts/{:012x}", rng.Next() >> 16),
                              .value = std::string(32, 'v'),
                              .lease = lease});
    }
    store_.Apply(std::move(puts));
    ASSERT_TRUE(store_.store().upkeep().Flush().ok());
  }
  void ExpectWithinTheReserve(Command deletes_all) {
    constexpr std::uint64_t kBufferBytes = 3U << 20;  // these do not grow with the keys
    const std::uint64_t reserve = store_.store().Memory().demand().deletion;
    store_.store().upkeep().TrimEvents(0);
    store_.CollectAll();
    ASSERT_EQ(mallctl("thread.peak.reset", nullptr, nullptr, nullptr, 0), 0);
    store_.Apply(std::move(deletes_all));
    std::uint64_t peak = 0;
    std::size_t size = sizeof(peak);
    ASSERT_EQ(mallctl("thread.peak.read", &peak, &size, nullptr, 0), 0);
    EXPECT_EQ(store_.store().KeyCount(), 0U);
    EXPECT_LE(peak, reserve + kBufferBytes);
    EXPECT_GE(peak, reserve * 9 / 10);
  }

  Harness store_{std::make_unique<SmallBufferPlace>()};
};

TEST_F(FootprintTest, AGibibyteHoldsAndDeletesTwoAndAHalfMillionSmallKeys) {
  PutAll(0);
  MemoryUse use = store_.store().Memory();
  use.index *= 2'500'000 / kKeys;
  use.keys = 2'500'000;
  const MemoryPlan plan = PlanMemory({.limit = 1U << 30});
  EXPECT_TRUE(plan.Fits(use.demand())) << use.index << " " << use.key_delete_cost;
  EXPECT_EQ(use.reserved_keys(), use.keys);
  ExpectWithinTheReserve(DeleteOp{.range = All()});
}

TEST_F(FootprintTest, TheReserveCoversALeaseWhoseKeysHaveFullListsOfVersions) {
  store_.Apply(LeaseGrantOp{.id = -1, .ttl = 100});
  for (int version = 0; version < 3; ++version) PutAll(-1);
  ExpectWithinTheReserve(LeaseRevokeOp{.id = -1});
}

}  // namespace
}  // namespace coppice::mvcc::testing
