#include "common/mvcc_types/waiting_watchers.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <deque>
#include <set>

namespace coppice::mvcc {
namespace {

using testing::SizeIs;

struct Sink final : WatchSink {
  void OnReady(Watcher&) override {}
  void OnOpened(Watcher&, Revision) override {}
  void OnEvents(Watcher&, const EncodedEventsPtr&) override {}
  void OnCanceled(Watcher&, Revision, std::string_view) override {}
};

class WaitingWatchersTest : public testing::Test {
 protected:
  WaitingWatchersTest() {
    one_.writable = two_.writable = false;
    for (int i = 0; i < 3; ++i) Add(one_);
    for (int i = 0; i < 2; ++i) Add(two_);
  }
  ~WaitingWatchersTest() override {
    Drain(one_);
    Drain(two_);
    while (waiting_.TakeReady() != nullptr) {
    }
  }
  void Add(Sink& sink) { waiting_.Add(watchers_.emplace_back(sink)); }
  void Drain(Sink& sink) {
    sink.writable = true;
    waiting_.OnDrained(sink);
  }

  Sink one_;
  Sink two_;
  std::deque<Watcher> watchers_;
  WaitingWatchers waiting_;
};

TEST_F(WaitingWatchersTest, OnlyThoseOfDrainedSinksGoOn) {
  EXPECT_EQ(waiting_.TakeReady(), nullptr);
  Drain(two_);
  for (int i = 0; i < 2; ++i) EXPECT_EQ(waiting_.TakeReady()->sink, &two_);
  EXPECT_EQ(waiting_.TakeReady(), nullptr);
  EXPECT_EQ(waiting_.size(), 3U);
}

TEST_F(WaitingWatchersTest, ASinkThatIsFullAgainKeepsTheRest) {
  Drain(one_);
  EXPECT_NE(waiting_.TakeReady(), nullptr);
  one_.writable = false;
  EXPECT_EQ(waiting_.TakeReady(), nullptr);
  EXPECT_FALSE(waiting_.ready());
  Drain(one_);
  EXPECT_NE(waiting_.TakeReady(), nullptr);
}

// One that fills the sink each time does not keep the others from their turns.
TEST_F(WaitingWatchersTest, EachOfASinkHasItsTurn) {
  std::set<Watcher*> seen;
  for (int i = 0; i < 6; ++i) {
    Drain(one_);
    Watcher* const watcher = waiting_.TakeReady();
    ASSERT_NE(watcher, nullptr);
    seen.insert(watcher);
    one_.writable = false;
    waiting_.Add(*watcher);
  }
  EXPECT_THAT(seen, SizeIs(3));
}

}  // namespace
}  // namespace coppice::mvcc
