#include "common/io/descriptor_waits.h"

#include <gtest/gtest.h>
#include <sys/eventfd.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <unistd.h>

#include <array>
#include <deque>
#include <memory>
#include <vector>

#include "common/io/asio_context.h"
#include "common/io/testing/test_stream.h"

namespace coppice::io {
namespace {

struct Polling : ::testing::Test {
  ~Polling() override {
    waits.reset();
    for (const int end : ends) ::close(end);
  }
  std::size_t Turn() {
    const std::size_t events = context->Collect(/*block=*/false);
    while (context->DispatchOne()) {
    }
    return events;
  }
  void SendByte() { ASSERT_EQ(::write(ends[1], "x", 1), 1); }

  int timeouts = 0;
  int calls = 0;
  const std::array<int, 2> ends = NarrowPair();
  std::unique_ptr<AsioContext> context = AsioContext::Create([this] { ++timeouts; });
  std::unique_ptr<DescriptorWaits> waits = std::make_unique<DescriptorWaits>(*context, ends[0]);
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
  auto other = std::make_unique<DescriptorWaits>(*context, ends[1]);
  const auto end_both = [&] {
    ++calls;
    waits.reset();
    other.reset();
  };
  SendByte();
  waits->AwaitReadable(end_both);
  waits->AwaitWritable(end_both);
  other->AwaitWritable(end_both);
  EXPECT_EQ(Turn(), 3U);
  EXPECT_EQ(calls, 1);
}

TEST_F(Polling, BufferedInputDoesNotStarveOtherDescriptors) {
  DescriptorWaits other(*context, ends[1]);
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

TEST_F(Polling, ATaskThatOwnsItsWaitsDiesWithTheContext) {
  const std::shared_ptr<DescriptorWaits> owned = std::move(waits);
  owned->AwaitReadable([owned] {});
  context.reset();
  EXPECT_EQ(owned.use_count(), 1);
}

TEST_F(Polling, EachInterruptAndEachExpiryEndsOneBlockingCall) {
  for (int i = 1; i <= 2; ++i) {
    context->Interrupt();
    EXPECT_EQ(context->Collect(/*block=*/true), 1U);
    Turn();
    context->SetTimer(0);
    EXPECT_EQ(context->Collect(/*block=*/true), 1U);
    Turn();
    EXPECT_EQ(timeouts, i);
    EXPECT_EQ(Turn(), 0U);
  }
}

TEST_F(Polling, ACloseThatArrivesWithDataIsReportedAfterTheRead) {
  std::vector<ssize_t> sizes;
  const auto read = [&] {
    std::array<char, 16> bytes{};
    sizes.push_back(::read(ends[0], bytes.data(), bytes.size()));
  };
  waits->AwaitReadable(read);
  SendByte();
  ::shutdown(ends[1], SHUT_WR);
  Turn();
  waits->AwaitReadable(read);
  Turn();
  EXPECT_EQ(sizes, (std::vector<ssize_t>{1, 0}));
}

TEST_F(Polling, ReadAndWriteWaitsAlternateWithoutALostOrFalseEvent) {
  for (int round = 0; round < 2; ++round) {
    waits->AwaitWritable([] {});
    EXPECT_EQ(Turn(), 1U);
    waits->AwaitReadable([this] { ++calls; });
    EXPECT_EQ(Turn(), 0U);
  }
  SendByte();
  EXPECT_EQ(Turn(), 1U);
  EXPECT_EQ(calls, 1);
}

TEST_F(Polling, AReplacedTimerDoesNotEndABlockingCall) {
  context->SetTimer(100 * kSecond);
  context->SetTimer(kMillisecond);
  EXPECT_EQ(context->Collect(/*block=*/true), 1U);
  Turn();
  EXPECT_EQ(timeouts, 1);
}

TEST_F(Polling, ADescriptorThatCannotBeRegisteredRunsItsTask) {
  DescriptorWaits invalid(*context, -1);
  invalid.AwaitReadable([this] { ++calls; });
  Turn();
  EXPECT_EQ(calls, 1);
}

TEST_F(Polling, NothingNeedsANewDescriptorAfterTheStart) {
#ifdef __clang__
#if __has_feature(address_sanitizer)
  GTEST_SKIP() << "UBSan needs descriptors of its own";
#endif
#endif
  rlimit before{};
  ASSERT_EQ(getrlimit(RLIMIT_NOFILE, &before), 0);
  const rlimit none{0, before.rlim_max};
  ASSERT_EQ(setrlimit(RLIMIT_NOFILE, &none), 0);
  waits->AwaitWritable([this] { ++calls; });
  context->SetTimer(100 * kSecond);
  context->Interrupt();
  const std::size_t events = Turn();
  ASSERT_EQ(setrlimit(RLIMIT_NOFILE, &before), 0);
  EXPECT_EQ(events, 2U);
  EXPECT_EQ(calls, 1);
}

TEST_F(Polling, InputThatArrivesLateInATurnIsSeenBeforeTheNextTimer) {
  Loop loop("test");
  DescriptorWaits input(loop.context(), ends[0]);
  input.AwaitReadable([this] { ++calls; });
  loop.Post([&] {
    loop.RunAt(loop.now(), [&] {
      EXPECT_EQ(calls, 1);
      loop.Stop();
    });
    SendByte();
  });
  loop.Run();
}

TEST_F(Polling, ACrowdOfReadyDescriptorsIsSpreadOverTurns) {
  constexpr int kCrowd = 400;
  Loop loop("test");
  std::deque<Stream> closers;
  std::deque<DescriptorWaits> crowd;
  for (int i = 0; i < kCrowd; ++i) {
    const int descriptor = eventfd(1, EFD_CLOEXEC);
    closers.emplace_back(descriptor);
    crowd.emplace_back(loop.context(), descriptor).AwaitReadable([&] {
      if (++calls == kCrowd) loop.Stop();
    });
  }
  loop.Post([this] { EXPECT_LE(calls, 256); });
  loop.Run();
}

}  // namespace
}  // namespace coppice::io
