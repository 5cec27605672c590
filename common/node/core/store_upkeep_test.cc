#include "common/node/core/store_upkeep.h"

#include <gtest/gtest.h>

#include <memory>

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

}  // namespace
}  // namespace coppice::node
