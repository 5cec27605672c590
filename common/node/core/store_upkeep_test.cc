#include "common/node/core/store_upkeep.h"

#include <gtest/gtest.h>

#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "common/mvcc/testing/harness.h"
#include "common/node/testing/test_client.h"

namespace coppice::node {
namespace {

// Else an idle node would keep the space of compacted rows until its next write.
TEST(StoreUpkeep, FlushesErasuresThoughNothingNewWasApplied) {
  mvcc::testing::Harness h{std::make_unique<mvcc::testing::MemoryPlace>()};
  for (const char* value : {"old", "new"}) h.Put("k", value);
  ASSERT_EQ(h.Compact(h.View().revision), mvcc::Error::kNone);
  ASSERT_TRUE(h.store().upkeep().Flush().ok());
  h.CollectAll();
  ASSERT_GT(h.store().upkeep().unflushed_bytes(), 0U);

  struct Idle final : io::TurnTask {
    void OnTurn(Time /*now*/) override {}
  } task;
  GivenClock clock;
  io::Loop loop{"test", clock};
  io::Turns turns(loop, task);
  process::PosixHost host;
  const StoreUpkeep::Options options;
  StoreUpkeep upkeep(turns, host, h.store(), options);
  upkeep.Step(loop.now() + options.flush_interval, h.View().applied, /*lent=*/false);
  upkeep.Stop();  // waits for the flush
  EXPECT_EQ(h.store().upkeep().unflushed_bytes(), 0U);
}

// The clock stands still and no hash ever ends, so only the pressure can have anything erased. The
// store gets one step after each batch, as on the apply worker.
TEST(StoreUpkeep, ErasingKeepsUpWithWritesThatWouldFillTheMemory) {
  MemoryPlan plan;
  plan.store_bytes = 4U << 20;  // for about six rounds
  mvcc::testing::Harness h{std::make_unique<mvcc::testing::MemoryPlace>(),
                           {.compaction_hashes = CompactionHasher::kRemembered}};
  struct Idle final : io::TurnTask {
    void OnTurn(Time /*now*/) override {}
  } task;
  GivenClock clock;
  io::Loop loop{"test", clock};
  io::Turns turns(loop, task);
  HeldWork host;
  StoreUpkeep upkeep(turns, host, h.store(), {.memory = plan});
  const auto step = [&] {
    EXPECT_TRUE(plan.Fits(h.store().Memory().demand()));
    const Index applied = h.View().applied;
    h.store().Quiesce(0, true);
    upkeep.Step(loop.now(), applied, /*lent=*/true);
    upkeep.StepWriter();
  };
  for (int round = 0; round < 20 && !HasFailure(); ++round) {
    std::vector<mvcc::Command> puts;
    for (int i = 0; i < 4000; ++i) {
      puts.push_back(mvcc::testing::MakePut(std::to_string(round * 4000 + i), ""));
    }
    h.Apply(std::move(puts));
    step();
    h.Delete(mvcc::testing::All());
    ASSERT_EQ(h.Compact(h.Put("k", "")), mvcc::Error::kNone);
    step();
  }
}

}  // namespace
}  // namespace coppice::node
