// How the store and the events follow a memory limit that changes.
#include <gtest/gtest.h>

#include <atomic>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "common/mvcc/testing/event_ballast.h"
#include "common/mvcc/testing/harness.h"

namespace coppice::mvcc::testing {
namespace {

struct Resize : ::testing::Test {
  StoreOptions Options() const {
    StoreOptions options{.memory = PlanMemory({.limit = limit})};
    options.memory.live_limit = &limit;
    return options;
  }
  void Put(int count, std::size_t key_bytes, std::size_t value_bytes) {
    for (int i = 0; i < count; ++i) {
      std::vector<Command> commands;
      commands.push_back(
          MakePut(std::to_string(i) + std::string(key_bytes, 'k'), std::string(value_bytes, 'v')));
      harness.Apply(std::move(commands));
    }
  }
  void Trim() {
    while (store.upkeep().TrimValues()) {
    }
  }

  std::atomic<std::uint64_t> limit{1U << 30};
  Harness harness{std::make_unique<MemoryPlace>(), Options()};
  Store& store = harness.store();
};

TEST_F(Resize, ValuesAndRecentEventsShrinkAndGrowAgain) {
  for (Revision newest = 61; newest <= 121; newest += 60) {
    limit = 1U << 30;
    Trim();
    Put(60, 1, 1U << 20);
    Trim();
    EXPECT_EQ(store.Values().bytes, 60U << 20);
    EXPECT_LT(store.RingFirst(), newest - 4);
    limit = kStoreMemoryMin;
    Trim();
    EXPECT_LE(store.Values().bytes, PlanMemory({.limit = limit}).Spare({}));
    EXPECT_GE(store.RingFirst(), newest - 1);
  }
}

TEST_F(Resize, AShortageLastsWhileTheIndexDoesNotFit) {
  Put(400, 100'000, 1);
  EXPECT_EQ(store.MemoryShortage(), "");
  limit = kStoreMemoryMin;
  EXPECT_NE(store.MemoryShortage().find("this voter has 128MiB"), std::string::npos);
  limit = 1U << 30;
  EXPECT_EQ(store.MemoryShortage(), "");
}

TEST(EventMemory, HeldEventsMoveBetweenTheReserveAndTheBudget) {
  Budget budget(10'000);
  const EventMemory memory({.reserved = 8000, .held = 1000}, budget);
  EncodedEventsPtr events = Ballast(memory, 5000);
  const std::size_t cost = CostOf(*events);
  for (const std::size_t reserved : {1000, 9000, 0, 2000}) {
    memory.SetLimits({.reserved = reserved, .held = 1000});
    EXPECT_EQ(memory.used(), cost);
    EXPECT_EQ(budget.used(), reserved < cost ? cost - reserved : 0);
    EXPECT_EQ(memory.is_short(), reserved < cost);
  }
  events.reset();
  EXPECT_EQ(budget.used(), 0U);
}

}  // namespace
}  // namespace coppice::mvcc::testing
