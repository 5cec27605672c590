#include "common/node/core/idle_trim.h"

#include <gtest/gtest.h>

namespace coppice::node {
namespace {

constexpr std::size_t kTrimmedCache = 64U << 20;

TEST(IdleTrim, ABusyNodeKeepsItsCaches) {
  IdleTrim trim(0, kTrimmedCache);
  for (Time now = 0; now < 100 * kSecond; now += kSecond) {
    trim.Wrote(now, IdleTrim::kBusyBytes / 8);
    ASSERT_EQ(trim.Step(now), std::nullopt) << now;
  }
}

TEST(IdleTrim, ShrinksInSlicesOnceTheWritesHaveEnded) {
  IdleTrim trim(0, kTrimmedCache);
  trim.Wrote(3 * kSecond, 10 * kTrimmedCache);
  ASSERT_EQ(trim.NextDeadline(), 3 * kSecond + IdleTrim::kIdleAfter);
  EXPECT_EQ(trim.Step(trim.NextDeadline() - 1), std::nullopt);
  Time now = 0;
  for (std::size_t size = kTrimmedCache; size > IdleTrim::kKeptBytes;) {
    now = trim.NextDeadline();
    size -= IdleTrim::kSliceBytes;
    ASSERT_EQ(trim.Step(now), size);
    ASSERT_EQ(trim.Step(now), std::nullopt) << "one slice in a turn";
  }
  EXPECT_LT(now, 4 * kSecond + IdleTrim::kIdleAfter);
  EXPECT_EQ(trim.NextDeadline(), now + IdleTrim::kIdleAfter);
}

TEST(IdleTrim, NewWritesInterruptIt) {
  IdleTrim trim(0, kTrimmedCache);
  const Time now = trim.NextDeadline();
  ASSERT_TRUE(trim.Step(now).has_value());
  trim.Wrote(now, IdleTrim::kBusyBytes);
  EXPECT_EQ(trim.NextDeadline(), now + IdleTrim::kIdleAfter);
}

// As Kubernetes writes when it only renews leases.
TEST(IdleTrim, ATrickleOfWritesDoesNotRefillTheCaches) {
  IdleTrim trim(0, IdleTrim::kKeptBytes + IdleTrim::kSliceBytes);
  int trims = 0;
  for (Time now = kSecond; now <= 100 * kSecond; now += kSecond) {
    trim.Wrote(now, IdleTrim::kBusyBytes / 20);
    if (trim.Step(now) == IdleTrim::kKeptBytes) ++trims;
  }
  EXPECT_EQ(trims, 10);
}

}  // namespace
}  // namespace coppice::node
