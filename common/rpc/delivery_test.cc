#include "common/rpc/delivery.h"

#include <gtest/gtest.h>

namespace coppice::rpc {
namespace {

TEST(Delivery, AnIdleConnectionClosesAtOnce) {
  Delivery delivery;
  delivery.Produced(kSecond, 1U << 20);
  delivery.Produced(60 * kSecond, 100);
  EXPECT_FALSE(delivery.Pending(60 * kSecond, 40, /*http2=*/true, kSecond));
}

TEST(Delivery, Http1WaitsForAsLongAsBytesAreAcknowledged) {
  Delivery delivery;
  for (std::size_t i = 0; i < 100; ++i) {
    EXPECT_TRUE(delivery.Pending(static_cast<Time>(i) * kSecond, 1000 - i, false, 2 * kSecond));
  }
  EXPECT_FALSE(Delivery(delivery).Pending(100 * kSecond, 0, false, 2 * kSecond));
  EXPECT_FALSE(delivery.Pending(101 * kSecond, 901, false, 2 * kSecond));
}

TEST(Delivery, Http2WaitsForTheClientAfterLargeOutput) {
  Delivery delivery;
  delivery.Produced(kSecond, 1U << 20);
  EXPECT_TRUE(delivery.Pending(2 * kSecond, 0, true, 60 * kSecond));
  EXPECT_TRUE(delivery.Pending(61 * kSecond, 0, true, 60 * kSecond));
  EXPECT_FALSE(delivery.Pending(62 * kSecond, 0, true, 60 * kSecond));
}

}  // namespace
}  // namespace coppice::rpc
