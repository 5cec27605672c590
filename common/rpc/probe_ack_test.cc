#include "common/rpc/probe_ack.h"

#include <gtest/gtest.h>

namespace coppice::rpc {
namespace {

constexpr Micros kNearby = 100;

TEST(ProbeAck, IsWithheldUntilEnoughDataHasMoved) {
  ProbeAck ack;
  ASSERT_TRUE(ack.Withhold(300, kNearby));
  EXPECT_FALSE(ack.IsDue(300 + ProbeAck::kBytesMax - 1));
  EXPECT_TRUE(ack.IsDue(300 + ProbeAck::kBytesMax));
  EXPECT_TRUE(ack.Release(300 + ProbeAck::kBytesMax));
  EXPECT_FALSE(ack.Release(300 + ProbeAck::kBytesMax));
  EXPECT_TRUE(ack.Withhold(600 + ProbeAck::kBytesMax, kNearby));
}

TEST(ProbeAck, LeavesAtOnceDuringALargeTransfer) {
  ProbeAck ack;
  EXPECT_FALSE(ack.Withhold(64U << 10, kNearby));
  EXPECT_FALSE(ack.Withhold(192U << 10, kNearby));
  EXPECT_FALSE(ack.IsDue(1U << 20));
}

TEST(ProbeAck, LeavesAtOnceForADistantClient) {
  EXPECT_FALSE(ProbeAck().Withhold(300, 60 * kMillisecond));
}

TEST(ProbeAck, OnlyOneIsWithheld) {
  ProbeAck ack;
  ASSERT_TRUE(ack.Withhold(300, kNearby));
  EXPECT_FALSE(ack.Withhold(300, kNearby));
  EXPECT_TRUE(ack.Release(300));
}

}  // namespace
}  // namespace coppice::rpc
