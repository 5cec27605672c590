#include "common/ui/call_queue.h"

#include <gtest/gtest.h>

namespace coppice::ui {
namespace {

TEST(CallQueue, KeepsTheOrderOfArrivalAndForgetsCallsThatLeft) {
  CallQueue queue(3);
  for (std::uint64_t id = 1; id <= 3; ++id) EXPECT_EQ(queue.Add({id}), std::nullopt);
  queue.Remove(2);
  EXPECT_EQ(queue.Take(), 1U);
  EXPECT_EQ(queue.Take(), 3U);
  EXPECT_EQ(queue.Take(), std::nullopt);
}

TEST(CallQueue, AFloodFromOneAddressDisplacesOnlyItself) {
  CallQueue queue(2);
  queue.Add({1, {0, 7, 1}, "a"});
  queue.Add({2, {0, 7, 2}, "b"});
  EXPECT_EQ(queue.Add({3, {0, 8, 1}, "a"}), 2U);
  EXPECT_EQ(queue.Add({4, {0, 7, 3}, "c"}), 4U);
}

TEST(CallQueue, CallersAtOneAddressAreToldApartByConnectionAndUser) {
  CallQueue by_connection(2);
  by_connection.Add({1, {0, 7, 1}, "a"});
  by_connection.Add({2, {0, 7, 1}, "b"});
  EXPECT_EQ(by_connection.Add({3, {0, 7, 2}, "c"}), 2U);
  CallQueue by_user(2);
  by_user.Add({1, {0, 7, 1}, "root"});
  by_user.Add({2, {0, 7, 2}, "root"});
  EXPECT_EQ(by_user.Add({3, {0, 7, 3}, "viewer"}), 2U);
}

}  // namespace
}  // namespace coppice::ui
