#include "common/replica/watch/shared_events.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "common/mvcc/testing/watch_model.h"

namespace coppice::replica {
namespace {

using testing::ElementsAre;

class SharedEventsTest : public testing::Test {
 protected:
  // The revision's puts, all of one key.
  void Commit(const std::vector<std::string>& values) {
    std::vector<mvcc::WatchModel::Write> writes;
    for (const std::string& value : values) writes.push_back({"key", value});
    batch = model.Commit(writes);
    next = 0;
  }
  // Adds the next of them to the groups of these numbers.
  void Add(const std::vector<std::size_t>& numbers) {
    std::vector<SharedEvents::Place> places;
    for (const std::size_t i : numbers) places.push_back({&groups[i], wants_prev[i]});
    bytes += events.Add(batch->events[next++], batch->revision, places);
  }
  std::vector<std::string> Values(std::size_t group) const {
    std::vector<std::string> values;
    for (const mvcc::ModelEvent& event : mvcc::DecodeEvents(*groups[group])) {
      values.push_back(event.value + (event.prev_value.empty() ? "" : "<" + event.prev_value));
    }
    return values;
  }

  mvcc::WatchModel model;
  mvcc::EventBatchPtr batch;
  std::size_t next = 0;
  SharedEvents events{1U << 20};
  std::vector<SharedEvents::Ptr> groups = std::vector<SharedEvents::Ptr>(4);
  std::vector<bool> wants_prev = std::vector<bool>(4, false);
  std::size_t bytes = 0;
};

TEST_F(SharedEventsTest, GroupsThatGetTheSameShareOneEncoding) {
  Commit({"a", "b"});
  Add({0, 1, 2, 3});
  Add({0, 1, 2, 3});
  EXPECT_EQ(events.encoded(), 2U);
  for (std::size_t i = 1; i < 4; ++i) EXPECT_EQ(groups[i], groups[0]);
  EXPECT_THAT(Values(0), ElementsAre("a", "b"));
  EXPECT_EQ(bytes, groups[0]->bytes.size());
}

TEST_F(SharedEventsTest, AGroupThatMissesAnEventGoesItsOwnWay) {
  Commit({"a", "b", "c"});
  Add({0, 1, 2});
  Add({0, 1});
  Add({0, 1, 2, 3});
  EXPECT_EQ(groups[0], groups[1]);
  EXPECT_THAT(Values(0), ElementsAre("a", "b", "c"));
  EXPECT_THAT(Values(2), ElementsAre("a", "c"));
  EXPECT_THAT(Values(3), ElementsAre("c"));
}

TEST_F(SharedEventsTest, TheValueBeforeIsForThoseWhoWantIt) {
  Commit({"a", "b"});
  wants_prev = {false, true, true, false};
  Add({0, 1, 2, 3});
  EXPECT_EQ(groups[0], groups[1]) << "there is none yet";
  Add({0, 1, 2, 3});
  EXPECT_EQ(groups[0], groups[3]);
  EXPECT_EQ(groups[1], groups[2]);
  EXPECT_THAT(Values(0), ElementsAre("a", "b"));
  EXPECT_THAT(Values(1), ElementsAre("a", "b<a"));
}

TEST_F(SharedEventsTest, BeyondTheBoundGroupsAreCut) {
  const std::string large(700U << 10, 'v');
  Commit({large, large, "c"});
  Add({0, 1});
  Add({0, 2});
  EXPECT_FALSE(groups[0]->cut);
  Add({1, 2});
  EXPECT_FALSE(groups[0]->cut);
  EXPECT_TRUE(groups[1]->cut);
  EXPECT_FALSE(groups[1]->oversized) << "it would fit by itself";
  events.Clear();
  groups.assign(4, nullptr);
  Commit({"d"});
  Add({3});
  EXPECT_THAT(Values(3), ElementsAre("d"));
}

}  // namespace
}  // namespace coppice::replica
