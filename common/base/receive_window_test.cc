#include "common/base/receive_window.h"

#include <gtest/gtest.h>

#include <algorithm>

namespace coppice {
namespace {

constexpr std::uint32_t kInitialCredit = 256U << 10;
constexpr Micros kFarTrip = 100 * kMillisecond;

// Takes all that the window allows, and at most `bytes`, in each of `trips` round trips.
void TakeFor(ReceiveWindow& window, Time& now, int trips, std::size_t bytes,
             std::size_t size_max = SIZE_MAX) {
  for (int i = 0; i < trips; ++i) {
    now += kFarTrip;
    window.Consume(now, kFarTrip, std::min(window.open(), bytes));
    window.Grant(now, size_max);
  }
}

TEST(ReceiveWindow, QuadruplesEachRoundTripUpToItsLimit) {
  ReceiveWindow window(kInitialCredit);
  Time now = kSecond;
  for (const std::size_t mebibytes : {1U, 4U, 16U, 16U}) {
    TakeFor(window, now, 1, SIZE_MAX);
    EXPECT_EQ(window.open(), mebibytes << 20);
  }
}

TEST(ReceiveWindow, StaysWithinFourRoundTripsOfASlowLink) {
  ReceiveWindow window(kInitialCredit);
  Time now = kSecond;
  for (int i = 0; i < 100; ++i) {
    TakeFor(window, now, 1, 200'000);
    ASSERT_LE(window.open(), 800'000U);
    ASSERT_GE(window.open(), 200'000U) << "the link stays busy";
  }
}

TEST(ReceiveWindow, ShrinksToALowerLimitButNotBelowTheInitialCredit) {
  ReceiveWindow window(kInitialCredit);
  Time now = kSecond;
  TakeFor(window, now, 5, SIZE_MAX);
  TakeFor(window, now, 1, SIZE_MAX, 1U << 20);
  EXPECT_EQ(window.open(), 1U << 20);
  TakeFor(window, now, 1, SIZE_MAX, 0);
  EXPECT_EQ(window.open(), kInitialCredit);
}

TEST(ReceiveWindow, DoesNotGrowWithoutARoundTrip) {
  ReceiveWindow window(kInitialCredit);
  window.Consume(kSecond, 0, 1000);
  EXPECT_EQ(window.Grant(kSecond, SIZE_MAX), 0U) << "not worth a frame";
  window.Consume(kSecond, 0, kInitialCredit - 1000);
  EXPECT_EQ(window.Grant(kSecond, SIZE_MAX), kInitialCredit);
}

TEST(ReceiveWindow, GrantsTheEndOfAStreamAtOnceAndNothingBeyond) {
  ReceiveWindow window(kInitialCredit);
  window.Consume(kSecond, kFarTrip, 1000);
  EXPECT_EQ(window.Grant(kSecond, SIZE_MAX, kInitialCredit - 990), 10U);
  window.Consume(kSecond, kFarTrip, 200'000);
  EXPECT_EQ(window.Grant(kSecond, SIZE_MAX, window.open()), 0U);
}

TEST(ReceiveWindow, RepaysAnOverdraft) {
  ReceiveWindow window(kInitialCredit);
  window.Consume(kSecond, 0, 5'000'000);
  EXPECT_EQ(window.open(), 0U);
  EXPECT_EQ(window.Grant(kSecond, SIZE_MAX), 5'000'000U);
}

}  // namespace
}  // namespace coppice
