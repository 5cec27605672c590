#include "common/io/service_order.h"

#include <gtest/gtest.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <deque>
#include <string>

#include "common/io/asio_context.h"
#include "common/io/descriptor_waits.h"
#include "common/io/loop.h"
#include "common/io/testing/test_stream.h"

namespace coppice::io {
namespace {

struct ServiceOrderTest : ::testing::Test {
  // An event writes the first letter of its priority.
  void Push(Priority priority, int count = 1) {
    const char letter = "pkcn"[static_cast<int>(priority)];
    for (int i = 0; i < count; ++i) order.Push(priority, [this, letter] { served += letter; });
  }
  // Each has time for one event.
  std::string Turns(int count, Micros each = 200) {
    for (int i = 0; i < count; ++i, now += each) {
      order.Pop()();
      if (order.size() > 0) order.EndTurn(now, now + each);
    }
    return std::exchange(served, {});
  }

  ServiceOrder order;
  std::string served;
  Time now = kSecond;
};

TEST_F(ServiceOrderTest, ATurnServesHigherPrioritiesFirst) {
  for (const Priority priority :
       {Priority::kNewcomer, Priority::kClient, Priority::kKeepAlive, Priority::kPeer}) {
    Push(priority, 2);
  }
  while (order.size() > 0) order.Pop()();
  EXPECT_EQ(served, "ppkkccnn");
}

TEST_F(ServiceOrderTest, APeerPassesABacklogOfAnyAge) {
  Push(Priority::kClient, 1000);
  Push(Priority::kNewcomer, 1000);
  for (int round = 0; round < 100; ++round) {
    Turns(7);
    Push(Priority::kPeer);
    EXPECT_EQ(Turns(1), "p");
  }
}

TEST_F(ServiceOrderTest, EachBackloggedPriorityGetsTwiceTheTimeOfTheNext) {
  for (int i = 0; i < 4; ++i) Push(static_cast<Priority>(i), 2000);
  const std::string all = Turns(1500);
  EXPECT_EQ(std::ranges::count(all, 'p'), 800);
  EXPECT_EQ(std::ranges::count(all, 'k'), 400);
  EXPECT_EQ(std::ranges::count(all, 'c'), 200);
  EXPECT_EQ(std::ranges::count(all, 'n'), 100);
}

TEST_F(ServiceOrderTest, AnIdlePrioritySavesUpNoTime) {
  Push(Priority::kClient, 2000);
  Turns(1000);
  Push(Priority::kNewcomer, 1000);
  EXPECT_EQ(std::ranges::count(Turns(30), 'c'), 20);
}

TEST_F(ServiceOrderTest, APauseOfTheProcessDoesNotLockAPriorityOut) {
  Push(Priority::kPeer, 2);
  Push(Priority::kClient, 1000);
  EXPECT_EQ(Turns(1, 10 * kSecond), "p");
  EXPECT_NE(Turns(10).find('p'), std::string::npos);
}

TEST_F(ServiceOrderTest, AnEventKnowsWhenItWasFirstPassedOver) {
  Push(Priority::kClient, 3);
  Turns(1);
  EXPECT_EQ(order.passed_over_at(), kNever);
  const Time first_end = now;
  Turns(2);
  EXPECT_EQ(order.passed_over_at(), first_end);
}

TEST(LoopOrder, InputOfAPeerPassesClientsThatWereCollectedBefore) {
  constexpr int kClients = 200;
  Loop loop("test");
  const std::array<int, 2> ends = NarrowPair();
  int clients_served = 0;
  int served_before_peer = kClients;
  {
    DescriptorWaits peer(loop.context(), ends[0]);
    peer.AwaitReadable([&] { served_before_peer = clients_served; });
    const auto serve_client = [&] {
      if (clients_served == 0) {
        ASSERT_EQ(::write(ends[1], "x", 1), 1);
      }
      for (const Time until = loop.Refresh() + 300; loop.Refresh() < until;) {
      }
      if (++clients_served == kClients) loop.Stop();
    };
    std::deque<DescriptorWaits> clients;
    for (int i = 0; i < kClients; ++i) {
      clients.emplace_back(loop.context(), -1).SetPriority(Priority::kClient);
      clients.back().AwaitReadable(serve_client, /*ready=*/true);
    }
    loop.Run();
  }
  for (const int end : ends) ::close(end);
  EXPECT_LE(served_before_peer, 32) << "a slower machine only lowers this";
}

}  // namespace
}  // namespace coppice::io
