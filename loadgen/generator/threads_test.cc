#include "loadgen/generator/threads.h"

#include <gtest/gtest.h>

#include <thread>

namespace coppice::loadgen {
namespace {

TEST(Threads, SharesAreContiguousAndAddUp) {
  const auto options = ParseRun({"watch", "--target=a:1", "--threads=3", "--connections=7",
                                 "--rate=700", "--watchers=11", "--watch-connections=4"});
  ASSERT_TRUE(options.ok());
  std::size_t connections = 0;
  std::size_t watchers = 0;
  for (int thread = 0; thread < 3; ++thread) {
    const Options own = OptionsOfThread(*options, thread);
    EXPECT_EQ(own.thread.first_connection, connections);
    EXPECT_EQ(own.thread.first_watcher, watchers);
    EXPECT_DOUBLE_EQ(own.rate, 100.0 * own.connections);
    EXPECT_GE(own.watch_connections, 1);
    EXPECT_GE(own.watch_streams, own.watch_connections);
    EXPECT_GE(own.watchers, own.watch_streams);
    connections += static_cast<std::size_t>(own.connections);
    watchers += static_cast<std::size_t>(own.watchers);
  }
  EXPECT_EQ(connections, 7U);
  EXPECT_EQ(watchers, 11U);
}

TEST(Threads, EachNeedsWork) {
  EXPECT_TRUE(ParseRun({"range", "--target=a:1", "--threads=16"}).ok());
  EXPECT_TRUE(ParseRun({"watch", "--target=a:1", "--threads=16"}).ok());
  EXPECT_FALSE(ParseRun({"range", "--target=a:1", "--threads=3", "--connections=2"}).ok());
  EXPECT_FALSE(ParseRun({"range", "--target=a:1", "--threads=3", "--operations=2"}).ok());
  EXPECT_FALSE(ParseRun({"watch", "--target=a:1", "--threads=3", "--watchers=2"}).ok());
  EXPECT_FALSE(ParseRun({"mixed", "--target=a:1", "--threads=3", "--record=f"}).ok());
  EXPECT_FALSE(ParseRun({"kube", "--target=a:1", "--threads=3"}).ok());
}

TEST(Barrier, RunsOneActionPerPhaseAndReleasesWaitersOnFailure) {
  Barrier barrier(2);
  int actions = 0;
  const auto count = [&actions] {
    ++actions;
    return OkStatus();
  };
  std::thread other([&] {
    while (barrier.Wait(count).ok()) {
    }
  });
  EXPECT_TRUE(barrier.Wait(count).ok());
  EXPECT_TRUE(barrier.Wait(count).ok());
  barrier.Fail(MakeStatus(StatusCode::kUnavailable, "refused"));
  other.join();
  EXPECT_EQ(actions, 2);
}

}  // namespace
}  // namespace coppice::loadgen
