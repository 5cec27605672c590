#include "common/rpc/probe_ack.h"

#include <gtest/gtest.h>

namespace coppice::rpc {
namespace {

constexpr Micros kNearby = 100;

TEST(ProbeAck, IsWithheldUntilEnoughDataHasMoved) {
  ProbeAck ack;
  ASSERT_TRUE(ack.Withhold(300, 0, kNearby));
  EXPECT_FALSE(ack.IsDue(300 + ProbeAck::kBytesMax - 1, 0));
  EXPECT_TRUE(ack.IsDue(300 + ProbeAck::kBytesMax, 0));
  EXPECT_TRUE(ack.Release(300 + ProbeAck::kBytesMax));
  EXPECT_FALSE(ack.Release(300 + ProbeAck::kBytesMax));
  EXPECT_TRUE(ack.Withhold(600 + ProbeAck::kBytesMax, 0, kNearby));
}

TEST(ProbeAck, LeavesAtOnceDuringALargeTransfer) {
  ProbeAck ack;
  EXPECT_FALSE(ack.Withhold(64U << 10, 0, kNearby));
  EXPECT_FALSE(ack.Withhold(192U << 10, 0, kNearby));
  EXPECT_FALSE(ack.IsDue(1U << 20, 0));
}

TEST(ProbeAck, LeavesAtOnceForEveryProbeOfOneLargeResponse) {
  constexpr std::uint64_t kResponse = 1'400'000;
  ProbeAck ack;
  ASSERT_TRUE(ack.Withhold(300, 0, kNearby));
  ASSERT_TRUE(ack.IsDue(300, kResponse));
  ASSERT_TRUE(ack.Release(300));
  for (std::uint64_t sent = 65535; sent < kResponse; sent *= 2) {
    EXPECT_FALSE(ack.Withhold(300 + sent, kResponse - sent, kNearby)) << sent;
  }
  EXPECT_FALSE(ack.Withhold(300 + kResponse, 0, kNearby));
  EXPECT_TRUE(ack.Withhold(600 + kResponse, 0, kNearby));
}

TEST(ProbeAck, LeavesAtOnceForADistantClient) {
  EXPECT_FALSE(ProbeAck().Withhold(300, 0, 60 * kMillisecond));
}

TEST(ProbeAck, OnlyOneIsWithheld) {
  ProbeAck ack;
  ASSERT_TRUE(ack.Withhold(300, 0, kNearby));
  EXPECT_FALSE(ack.Withhold(300, 0, kNearby));
  EXPECT_TRUE(ack.Release(300));
}

}  // namespace
}  // namespace coppice::rpc
