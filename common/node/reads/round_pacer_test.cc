#include "common/node/reads/round_pacer.h"

#include <gtest/gtest.h>

namespace coppice::node {
namespace {

class RoundPacerTest : public testing::Test {
 protected:
  // Leaves 40 connections active, and a round just begun at a tick. Rounds are slow, so the next
  // one is due at the next tick.
  RoundPacerTest() {
    for (int window = 0; window < 2; ++window) {
      now_ += replica::Pacer::kWindow;
      for (std::uint16_t port = 1; port <= 40; ++port) Add(From(port));
      pacer_.BeginRound(now_, 0);
      for (int i = 0; i < 20; ++i) pacer_.EndRound(kSecond);
    }
  }
  static api::Request From(std::uint16_t port, ReadPacing pacing = {}) {
    api::Request request;
    request.origin.port = port;
    request.pacing = pacing;
    return request;
  }
  void Add(const api::Request& request, ReadBody body = mvcc::RangeOp(), bool is_leader = false) {
    PendingRead read(request, std::move(body), nullptr);
    pacer_.Add(now_, read, is_leader);
    pacer_.Remove(read);
  }
  // Returns whether the batch is held, and then begins its round.
  bool BatchIsHeld() {
    const bool held = pacer_.Hold(now_, /*reads_wait=*/true);
    pacer_.BeginRound(now_, 0);
    return held;
  }

  Time now_ = 1000 * kSecond;
  RoundPacer pacer_;
};

TEST_F(RoundPacerTest, HoldsALinearizableReadUntilTheNextTick) {
  Add(From(1));
  const Time tick = now_ + replica::kReadPauseMax;
  EXPECT_TRUE(pacer_.Hold(tick - 1, true));
  EXPECT_EQ(pacer_.held_until(), tick);
  EXPECT_FALSE(pacer_.Hold(tick, true));
  EXPECT_EQ(pacer_.held_until(), kNever);
}

TEST_F(RoundPacerTest, AWeakReadOrAQuestionReleasesOnlyItsOwnBatch) {
  api::Request bounded = From(1);
  bounded.consistency.mode = ReadMode::kBounded;
  Add(bounded);
  Add(From(2));
  EXPECT_FALSE(BatchIsHeld());
  Add(From(1), Question());
  EXPECT_FALSE(BatchIsHeld());
  Add(From(2));
  EXPECT_TRUE(BatchIsHeld());
}

TEST_F(RoundPacerTest, HoldsAForwardedReadOnlyIfAnotherNodeIsABusyLeader) {
  Add(From(0));
  EXPECT_FALSE(BatchIsHeld());
  Add(From(0, {.leader_busy = true}));
  EXPECT_TRUE(BatchIsHeld());
  Add(From(0));
  EXPECT_TRUE(BatchIsHeld()) << "another proxy has reported the load";
  Add(From(0), mvcc::RangeOp(), /*is_leader=*/true);
  EXPECT_FALSE(BatchIsHeld());
}

TEST_F(RoundPacerTest, APauseAtTheProxyCountsTowardsTheLimit) {
  Add(From(0, {.paused = 4000, .leader_busy = true}));
  EXPECT_TRUE(pacer_.Hold(now_, true));
  EXPECT_EQ(pacer_.held_until(), now_ + replica::kReadPauseMax - 4000);
  EXPECT_EQ(pacer_.BeginRound(now_ + 300, 0).paused, 4300);
}

TEST_F(RoundPacerTest, ForgetsTheDelaysOfReadsThatLeftBeforeTheirRound) {
  Add(From(0, {.paused = 4000}));
  EXPECT_FALSE(pacer_.Hold(now_, /*reads_wait=*/false));
  Add(From(1));
  const RoundPacer::Delays delays = pacer_.BeginRound(now_, 0);
  EXPECT_EQ(delays.paused, 0);
  EXPECT_GT(delays.slack, 0);
}

TEST_F(RoundPacerTest, ReportsTheShortestRoundOnce) {
  for (const Micros latency : {700, 300, 900}) pacer_.EndRound(latency);
  EXPECT_EQ(pacer_.TakeShortestRound(), 300);
  EXPECT_EQ(pacer_.TakeShortestRound(), 0);
}

}  // namespace
}  // namespace coppice::node
