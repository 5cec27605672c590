#include "common/base/backoff.h"

#include <gtest/gtest.h>

#include <set>

namespace coppice {
namespace {

TEST(Backoff, DoublesUpToItsLimitAndStartsOverAfterAReset) {
  Backoff backoff(20, 100);
  for (const Micros pause : {20, 40, 80, 100, 100}) {
    EXPECT_EQ(backoff.Peek(), pause);
    EXPECT_EQ(backoff.Next(), pause);
  }
  EXPECT_EQ(backoff.count(), 5U);
  backoff.Reset();
  EXPECT_EQ(backoff.count(), 0U);
  EXPECT_EQ(backoff.Next(), 20);
}

TEST(Backoff, NeverExceedsItsLimitOrOverflows) {
  EXPECT_EQ(Backoff(500, 100).Next(), 100);
  for (const std::size_t count : {44U, 62U, 63U, 64U, 1000U}) {
    EXPECT_EQ(Backoff(kSecond, kNever).After(count), kNever) << count;
  }
}

TEST(Backoff, JitterShortensAPauseByUpToHalf) {
  Rng rng(1);
  Backoff backoff(8, 8);
  std::set<Micros> pauses;
  for (int i = 0; i < 200; ++i) pauses.insert(backoff.Next(rng));
  EXPECT_EQ(pauses, (std::set<Micros>{4, 5, 6, 7, 8}));
}

}  // namespace
}  // namespace coppice
