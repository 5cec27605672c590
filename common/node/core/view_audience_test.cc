#include "common/node/core/view_audience.h"

#include <gtest/gtest.h>

namespace coppice::node {
namespace {

TEST(ViewAudience, OnlyLoopsWithConcernedWatchersOrQueuedReadsAreTold) {
  ViewAudience audience(3);
  EXPECT_FALSE(audience.SetWatching(0, true));
  EXPECT_FALSE(audience.ReadsQueued(1));
  EXPECT_EQ(audience.Published(audience.watching()), (std::vector{0, 1}));
  EXPECT_EQ(audience.Published({}), std::vector{1});
}

TEST(ViewAudience, ALoopIsToldUntilItsLastBatchIsServed) {
  ViewAudience audience(1);
  audience.ReadsQueued(0);
  audience.ReadsQueued(0);
  audience.ReadsServed(0);
  EXPECT_EQ(audience.Published({}), std::vector{0});
  audience.ReadsServed(0);
  EXPECT_TRUE(audience.Published({}).empty());
}

// The view may have been published while the loop's message was on its way.
TEST(ViewAudience, ALoopThatBecomesInterestedHearsOnceOfWhatItMissed) {
  ViewAudience audience(2);
  audience.Published({});
  EXPECT_FALSE(audience.SetWatching(0, false));
  EXPECT_TRUE(audience.SetWatching(0, true));
  EXPECT_FALSE(audience.ReadsQueued(0));
  EXPECT_TRUE(audience.ReadsQueued(1));
  EXPECT_FALSE(audience.SetWatching(1, true));
}

}  // namespace
}  // namespace coppice::node
