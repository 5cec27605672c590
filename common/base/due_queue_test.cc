#include "common/base/due_queue.h"

#include <gtest/gtest.h>

#include <map>

#include "common/base/rng.h"

namespace coppice {
namespace {

TEST(DueQueue, GivesSlotsInTheOrderOfTheirTimes) {
  DueQueue queue;
  EXPECT_EQ(queue.next(), kNever);
  queue.Add(3, 30);
  queue.Add(7, 10);
  queue.Add(1, 20);
  queue.Add(0, kNever);
  EXPECT_EQ(queue.next(), 10);
  EXPECT_EQ(queue.TakeDue(9), std::nullopt);
  EXPECT_EQ(queue.TakeDue(20), 7U);
  EXPECT_EQ(queue.TakeDue(20), 1U);
  EXPECT_EQ(queue.TakeDue(20), std::nullopt);
  queue.Remove(3);
  queue.Remove(3);
  queue.Remove(99);
  EXPECT_EQ(queue.size(), 1U);
  EXPECT_EQ(queue.TakeDue(kNever), 0U);
}

// Who finds nothing when its turn comes goes to the end, so that all get a turn.
TEST(DueQueue, GivesThoseDueAtTheSameTimeInTheOrderInWhichTheyCame) {
  DueQueue queue;
  for (std::uint32_t slot = 0; slot < 100; ++slot) queue.Add(slot, kNever);
  for (int round = 0; round < 3; ++round) {
    for (std::uint32_t slot = 0; slot < 100; ++slot) {
      ASSERT_EQ(queue.TakeDue(kNever), slot);
      queue.Add(slot, kNever);
    }
  }
}

TEST(DueQueue, SlotsThatArriveNearlyInOrderNeedNoHeap) {
  DueQueue queue;
  queue.Add(1000, kNever);
  for (std::uint32_t i = 0; i < 1000; ++i) queue.Add(i ^ 3, i ^ 3);
  for (std::uint32_t slot = 0; slot <= 1000; ++slot) ASSERT_EQ(queue.TakeDue(kNever), slot);
  EXPECT_EQ(queue.moves(), 0U);
}

TEST(DueQueue, KeepsTheOrderOfArrivalAcrossListAndHeap) {
  DueQueue queue;
  queue.Add(0, 5);
  for (std::uint32_t slot = 10; slot < 100; ++slot) queue.Add(slot, 9);
  queue.Add(1, 5);
  for (std::uint32_t slot = 10; slot < 100; ++slot) queue.Remove(slot);
  queue.Add(2, 5);
  for (std::uint32_t slot = 0; slot < 3; ++slot) EXPECT_EQ(queue.TakeDue(5), slot);
}

TEST(DueQueue, EqualsASortedMapWhateverComesAndGoes) {
  Rng rng(7);
  DueQueue queue;
  std::map<std::uint32_t, Time> model;
  for (int step = 0; step < 20'000; ++step) {
    const auto slot = static_cast<std::uint32_t>(rng.Below(200));
    if (rng.Chance(0.3)) {
      const Time now = rng.Between(0, 1000);
      const auto first =
          std::min_element(model.begin(), model.end(),
                           [](const auto& a, const auto& b) { return a.second < b.second; });
      const bool due = first != model.end() && first->second <= now;
      const auto taken = queue.TakeDue(now);
      ASSERT_EQ(taken.has_value(), due);
      if (!due) continue;
      ASSERT_EQ(model.at(*taken), first->second);
      model.erase(*taken);
    } else if (model.erase(slot) > 0) {
      queue.Remove(slot);
    } else {
      model[slot] = rng.Between(0, 1000);
      queue.Add(slot, model[slot]);
    }
    ASSERT_EQ(queue.size(), model.size());
  }
}

}  // namespace
}  // namespace coppice
