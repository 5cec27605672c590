#include "common/node/core/view_audience.h"

#include <gtest/gtest.h>

namespace coppice::node {
namespace {

TEST(ViewAudience, OnlyLoopsWithWatchersOrQueuedReadsAreTold) {
  ViewAudience audience(3);
  EXPECT_FALSE(audience.SetWatching(0, true));
  EXPECT_FALSE(audience.ReadsQueued(1));
  EXPECT_TRUE(audience.Published(0));
  EXPECT_TRUE(audience.Published(1));
  EXPECT_FALSE(audience.Published(2));
}

TEST(ViewAudience, ALoopIsToldUntilItsLastBatchIsServed) {
  ViewAudience audience(1);
  audience.ReadsQueued(0);
  audience.ReadsQueued(0);
  audience.ReadsServed(0);
  EXPECT_TRUE(audience.Published(0));
  audience.ReadsServed(0);
  EXPECT_FALSE(audience.Published(0));
}

// The view may have been published while the loop's message was on its way.
TEST(ViewAudience, ALoopThatBecomesInterestedHearsOnceOfWhatItMissed) {
  ViewAudience audience(2);
  audience.Published(0);
  audience.Published(1);
  EXPECT_FALSE(audience.SetWatching(0, false));
  EXPECT_TRUE(audience.SetWatching(0, true));
  EXPECT_FALSE(audience.ReadsQueued(0));
  EXPECT_TRUE(audience.ReadsQueued(1));
  EXPECT_FALSE(audience.SetWatching(1, true));
}

}  // namespace
}  // namespace coppice::node
