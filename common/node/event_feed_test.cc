#include "common/node/event_feed.h"

#include <gtest/gtest.h>

#include <string>

namespace coppice::node {
namespace {

class EventFeedTest : public testing::Test {
 protected:
  void Count(int loop, const std::string& key, const std::string& end, bool added = true) {
    feed.CountRange(loop, mvcc::KeyRange::FromWire(key, end), added);
  }
  // Returns the woken loops, of which the first two have watchers.
  std::uint64_t Push(const std::string& key, std::size_t bytes = 0) {
    const auto batch = std::make_shared<mvcc::EventBatch>();
    batch->revision = ++revision;
    batch->events.push_back({mvcc::Record::MakeTombstone(key, {revision, 0}), {}});
    batch->bytes = bytes;
    return feed.Push(0b11, {batch}).to_ullong();
  }

  EventFeed feed{3};
  Revision revision = 0;
};

TEST_F(EventFeedTest, OnlyMatchingLoopsWakeButAllWatchingOnesGetEveryBatch) {
  Count(0, "/a", "/b");
  Count(1, "/a/key", "");
  EXPECT_EQ(Push("/b"), 0U);
  EXPECT_EQ(Push("/a/other"), 0b01U);
  EXPECT_EQ(Push("/a/key"), 0b11U);
  const EventFeed::Batches taken = feed.Take(1);
  ASSERT_EQ(taken.size(), 3U);
  EXPECT_EQ(taken.back()->revision, 3);
  EXPECT_TRUE(feed.Holds(0));
  EXPECT_FALSE(feed.Holds(1));
  EXPECT_FALSE(feed.Holds(2));
}

TEST_F(EventFeedTest, EveryKeyInARangeWakesItsLoop) {
  std::vector<std::string> keys{"", std::string(200, 'a')};
  for (std::size_t i = 0; keys.size() < 50; ++i) {
    for (const char byte : {'\0', '\x7f', '\x80', '\xff'}) keys.push_back(keys[i] + byte);
  }
  for (const std::string& begin : keys) {
    for (const std::string& end : keys) {
      const mvcc::KeyRange range = mvcc::KeyRange::FromWire(begin, end);
      feed.CountRange(0, range, true);
      for (const std::string& key : keys) ASSERT_TRUE(!range.Contains(key) || Push(key) == 1);
      feed.CountRange(0, range, false);
      feed.Take(0);
      feed.Take(1);
    }
  }
}

TEST_F(EventFeedTest, APrefixCountsUntilItsLastRangeIsRemoved) {
  Count(0, "a", "");
  Count(0, "a", "b");
  Count(1, "a", "");
  Count(0, "a", "", false);
  EXPECT_EQ(Push("a"), 0b11U);
  Count(0, "a", "b", false);
  EXPECT_EQ(Push("a"), 0b10U);
}

TEST_F(EventFeedTest, AFullQueueWakesItsLoop) {
  EXPECT_EQ(Push("a", EventFeed::kQueuedBytesMax / 2), 0U);
  feed.Take(0);
  EXPECT_EQ(Push("a", EventFeed::kQueuedBytesMax / 2), 0b10U);
}

TEST_F(EventFeedTest, ALoopThatAwaitsTheNextBatchCannotMissIt) {
  EXPECT_TRUE(feed.AwaitNext(0));
  EXPECT_EQ(Push("a"), 0b01U);
  EXPECT_FALSE(feed.AwaitNext(1));
  EXPECT_EQ(Push("a"), 0U);
}

}  // namespace
}  // namespace coppice::node
