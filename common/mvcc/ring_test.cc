#include "common/mvcc/ring.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <memory>
#include <vector>

namespace coppice::mvcc {
namespace {

// The ring holds one batch, and may keep four evicted ones.
class EventRingTest : public ::testing::Test {
 protected:
  static constexpr std::size_t kBatchBytes = EventRing::kEvictedBytesMax / 4;

  void Push(int count) {
    std::vector<EventBatchPtr> batches;
    for (int i = 0; i < count; ++i) {
      batches.push_back(
          std::make_shared<EventBatch>(EventBatch{std::ssize(pushed), {}, kBatchBytes}));
      pushed.emplace_back(batches.back());
    }
    ring.Push(batches);
  }
  std::ptrdiff_t Allocated() const {
    return std::count_if(pushed.begin(), pushed.end(),
                         [](const auto& batch) { return !batch.expired(); });
  }

  EventRing ring{kBatchBytes};
  std::vector<std::weak_ptr<const EventBatch>> pushed;
};

TEST_F(EventRingTest, EvictedBatchesAreBoundedAndFreedInSteps) {
  Push(10);
  EXPECT_EQ(ring.First(), 9);
  EXPECT_EQ(Allocated(), 5);
  ring.FreeEvicted(3);
  EXPECT_EQ(Allocated(), 2);
  ring.FreeEvicted(3);
  EXPECT_EQ(Allocated(), 1);
}

TEST_F(EventRingTest, PushAndTrimFreeEarlierEvictions) {
  Push(10);
  Push(1);
  EXPECT_EQ(Allocated(), 2);
  ring.Trim(kBatchBytes);
  EXPECT_EQ(Allocated(), 1);
}

}  // namespace
}  // namespace coppice::mvcc
