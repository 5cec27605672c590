#include "common/base/budget.h"

#include <gtest/gtest.h>

#include <cstdint>
#include <optional>
#include <vector>

#include "common/base/shared_bytes.h"

namespace coppice {
namespace {

TEST(Budget, GivesUpToItsLimitAndNotAByteMore) {
  Budget budget(100);
  EXPECT_TRUE(budget.Take(60));
  EXPECT_FALSE(budget.Take(41));
  EXPECT_TRUE(budget.Take(40));
  EXPECT_FALSE(budget.Take(SIZE_MAX));
  budget.Return(50);
  EXPECT_EQ(budget.used(), 50U);
  EXPECT_TRUE(budget.Take(1));
}

TEST(Held, IsReturnedWithItsOwner) {
  Budget budget(100);
  {
    Held held(budget);
    EXPECT_TRUE(held.Resize(80));
    EXPECT_FALSE(held.Resize(101));
    EXPECT_EQ(held.bytes(), 80U);
    Held other = std::move(held);
    EXPECT_TRUE(other.Resize(30));
    EXPECT_EQ(budget.used(), 30U);
    held = Held(budget);
    EXPECT_TRUE(held.Resize(70));
    EXPECT_EQ(budget.used(), 100U);
  }
  EXPECT_EQ(budget.used(), 0U);
}

TEST(Held, WithoutABudgetHasNoLimit) {
  Held held;
  EXPECT_TRUE(held.Resize(SIZE_MAX));
}

TEST(SharedBytes, IsChargedOnceUntilItsLastSliceIsGone) {
  Budget budget(100);
  SharedBytes whole(std::string(1000, 'x'), &budget);
  SharedBytes slice = whole.Slice(10, 5);
  whole = {};
  EXPECT_EQ(budget.used(), 1000U);
  EXPECT_EQ(slice.view(), "xxxxx");
  slice = {};
  EXPECT_EQ(budget.used(), 0U);
}

TEST(ByteSemaphore, GrantsAnySizeInOrderAndSkipsThoseThatLeft) {
  ByteSemaphore semaphore(100);
  std::optional<ByteSemaphore::Permit> permits[4];
  std::string woken;
  EXPECT_TRUE(permits[0].emplace(semaphore).Acquire(100, [] {}));
  EXPECT_FALSE(permits[1].emplace(semaphore).Acquire(1, [&] { woken += "gone "; }));
  EXPECT_FALSE(permits[2].emplace(semaphore).Acquire(500, [&] { woken += "huge "; }));
  EXPECT_FALSE(permits[3].emplace(semaphore).Acquire(1, [&] { woken += "small"; }));
  permits[1].reset();
  EXPECT_TRUE(permits[0]->TryResize(50));
  EXPECT_EQ(woken, "huge ");
  EXPECT_FALSE(permits[0]->TryResize(51));
  permits[2].reset();
  EXPECT_EQ(woken, "huge small");
  EXPECT_EQ(semaphore.waiting(), 0U);
}

TEST(ByteSemaphore, AFullFlowDelaysNeitherOtherSizesNorOtherNetworks) {
  constexpr std::size_t kList = 1U << 20;
  ByteSemaphore semaphore(8 * kList);
  std::list<ByteSemaphore::Permit> slow;
  std::vector<int> woken;
  for (int i = 0; i < 100; ++i) {
    slow.emplace_back(semaphore).Acquire(kList, [&woken, i] { woken.push_back(i); });
  }
  EXPECT_EQ(semaphore.waiting(), 92U);
  EXPECT_TRUE(ByteSemaphore::Permit(semaphore).Acquire(kList / 10, [] {}));
  EXPECT_TRUE(ByteSemaphore::Permit(semaphore, /*network=*/1).Acquire(kList, [] {}));
  for (int i = 0; i < 4; ++i) slow.pop_front();
  EXPECT_EQ(woken, (std::vector<int>{8, 9, 10, 99}));
  slow.clear();
}

TEST(Budget, ALimitBelowWhatIsTakenRefusesUntilEnoughIsReturned) {
  Budget budget(100);
  ASSERT_TRUE(budget.Take(80));
  budget.SetLimit(40);
  EXPECT_EQ(budget.left(), 0U);
  EXPECT_FALSE(budget.Take(1));
  budget.Return(50);
  EXPECT_EQ(budget.left(), 10U);
}

TEST(Budget, WaitersGoOnAfterARaiseAndUnderALimitBelowTheirSize) {
  Budget budget(200);
  std::list<ByteSemaphore::Permit> permits;
  int woken = 0;
  for (int i = 0; i < 3; ++i) {
    permits.emplace_back(budget.pool(Budget::Pool::kWhole)).Acquire(100, [&woken] { ++woken; });
  }
  budget.SetLimit(400);
  EXPECT_EQ(woken, 1);
  budget.SetLimit(1);
  permits.pop_front();
  EXPECT_EQ(woken, 1);
  permits.pop_front();
  EXPECT_EQ(woken, 2);
}

}  // namespace
}  // namespace coppice
