#include "proxy/requests/waiting_groups.h"

#include <gtest/gtest.h>

#include <vector>

namespace coppice::proxy {
namespace {

class WaitingGroupsTest : public testing::Test {
 protected:
  using Slots = std::vector<std::uint32_t>;
  static constexpr std::uint32_t kMax = WaitingGroups::kRoutedAtOnceMax;

  Slots Due(Time now) {
    Slots slots;
    waiting.RouteDue(now, [&](std::uint32_t slot) { slots.push_back(slot); });
    return slots;
  }
  Slots Held(std::size_t capacity) {
    Slots slots;
    waiting.RouteHeld([&](std::uint32_t slot) {
      slots.push_back(slot);
      return slots.size() < capacity;
    });
    return slots;
  }

  WaitingGroups waiting;
};

TEST_F(WaitingGroupsTest, AChangeRoutesStrandedGroupsButEndsNoPause) {
  waiting.Pause(0, 50);
  EXPECT_FALSE(waiting.BackendsChanged());
  waiting.Strand(1, kNever);
  EXPECT_EQ(Due(10), Slots{});
  EXPECT_TRUE(waiting.BackendsChanged());
  EXPECT_EQ(Due(20), Slots{1});
  EXPECT_EQ(waiting.NextDeadline(20), 50);
  EXPECT_EQ(Due(50), Slots{0});
}

TEST_F(WaitingGroupsTest, AGroupWaitsOnlyInItsLastState) {
  waiting.Hold(0, waiting.NewPlace({}));
  waiting.Pause(0, 10);
  waiting.Strand(0, 30);
  waiting.Pause(1, 10);
  waiting.Remove(1);
  EXPECT_FALSE(waiting.has_held());
  EXPECT_EQ(Due(29), Slots{});
  EXPECT_EQ(Due(30), Slots{0});
  EXPECT_EQ(waiting.NextDeadline(30), kNever);
}

TEST_F(WaitingGroupsTest, ManyStrandedGroupsRetryOverSeveralTurnsAndNotAtEveryChange) {
  for (std::uint32_t slot = 0; slot <= kMax; ++slot) waiting.Strand(slot, kNever);
  const auto strand = [this](std::uint32_t slot) { waiting.Strand(slot, kNever); };
  waiting.BackendsChanged();
  waiting.RouteDue(0, strand);
  EXPECT_TRUE(waiting.has_more());
  waiting.RouteDue(1, strand);
  EXPECT_FALSE(waiting.has_more());
  waiting.BackendsChanged();
  EXPECT_EQ(Due(2), Slots{});
  EXPECT_EQ(waiting.NextDeadline(2), WaitingGroups::kStrandedRetry);
  EXPECT_EQ(Due(WaitingGroups::kStrandedRetry).size(), kMax);
}

TEST_F(WaitingGroupsTest, HeldReadsOfTwoClientsTakeTurnsWhileThereIsCapacity) {
  for (std::uint32_t slot = 0; slot < 2 * kMax; ++slot) waiting.Hold(slot, waiting.NewPlace({}));
  EXPECT_EQ(Held(2), (Slots{0, 1}));
  EXPECT_FALSE(waiting.has_more());
  waiting.Hold(2 * kMax, waiting.NewPlace({.port = 1}));
  EXPECT_EQ(Held(3), (Slots{2, 2 * kMax, 3}));
  EXPECT_EQ(Held(SIZE_MAX).size(), kMax);
  EXPECT_TRUE(waiting.has_more());
}

}  // namespace
}  // namespace coppice::proxy
