#include "common/io/poller.h"

#include <gtest/gtest.h>
#include <sys/socket.h>
#include <unistd.h>

#include <array>
#include <memory>
#include <optional>

#include "common/io/testing/test_stream.h"

namespace coppice::io {
namespace {

struct Polling : ::testing::Test {
  ~Polling() override {
    waits.reset();
    for (const int end : ends) ::close(end);
  }
  std::size_t Turn() {
    const std::size_t events = poller->Collect(/*block=*/false);
    while (poller->DispatchOne()) {
    }
    return events;
  }
  void SendByte() { ASSERT_EQ(::write(ends[1], "x", 1), 1); }

  int timeouts = 0;
  int calls = 0;
  const std::array<int, 2> ends = NarrowPair();
  std::optional<Poller> poller{[this] { ++timeouts; }};
  std::unique_ptr<DescriptorWaits> waits = std::make_unique<DescriptorWaits>(*poller, ends[0]);
};

TEST_F(Polling, InputThatNothingWaitsForNeitherSpinsNorIsLost) {
  waits->AwaitReadable([this] { ++calls; });
  EXPECT_EQ(Turn(), 0U);
  SendByte();
  Turn();
  Turn();
  EXPECT_EQ(Turn(), 0U);
  EXPECT_EQ(calls, 1);
  waits->AwaitReadable([this] { ++calls; });
  Turn();
  EXPECT_EQ(calls, 2);
}

TEST_F(Polling, AHangUpRunsBothTasksAndThenStaysQuiet) {
  waits->AwaitReadable([this] { ++calls; });
  waits->AwaitWritable([this] { ++calls; });
  ::shutdown(ends[0], SHUT_RDWR);
  Turn();
  EXPECT_EQ(calls, 2);
  Turn();
  EXPECT_EQ(Turn(), 0U);
}

TEST_F(Polling, ATaskMayDestroyWaitsWhoseEventIsCollected) {
  auto other = std::make_unique<DescriptorWaits>(*poller, ends[1]);
  const auto end_both = [&] {
    ++calls;
    waits.reset();
    other.reset();
  };
  SendByte();
  waits->AwaitReadable(end_both);
  waits->AwaitWritable(end_both);
  other->AwaitWritable(end_both);
  EXPECT_EQ(Turn(), 2U);
  EXPECT_EQ(calls, 1);
}

TEST_F(Polling, BufferedInputDoesNotStarveOtherDescriptors) {
  DescriptorWaits other(*poller, ends[1]);
  other.AwaitWritable([this] { ++calls; });
  waits->AwaitReadable([this] { ++calls; }, /*ready=*/true);
  Turn();
  EXPECT_EQ(calls, 2);
}

TEST_F(Polling, ACancelledTaskLivesUntilTheNextTurn) {
  const auto owner = std::make_shared<int>();
  waits->AwaitReadable([owner] {});
  waits.reset();
  EXPECT_EQ(owner.use_count(), 2);
  Turn();
  EXPECT_EQ(owner.use_count(), 1);
}

TEST_F(Polling, ATaskThatOwnsItsWaitsDiesWithThePoller) {
  const std::shared_ptr<DescriptorWaits> owned = std::move(waits);
  owned->AwaitReadable([owned] {});
  poller.reset();
  EXPECT_EQ(owned.use_count(), 1);
}

TEST_F(Polling, EachInterruptAndEachExpiryEndsOneBlockingCall) {
  for (int i = 1; i <= 2; ++i) {
    poller->Interrupt();
    EXPECT_EQ(poller->Collect(/*block=*/true), 1U);
    Turn();
    poller->SetTimer(0);
    EXPECT_EQ(poller->Collect(/*block=*/true), 1U);
    Turn();
    EXPECT_EQ(timeouts, i);
    EXPECT_EQ(Turn(), 0U);
  }
}

}  // namespace
}  // namespace coppice::io
