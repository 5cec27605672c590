#include "common/ui/event_log.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <utility>

namespace coppice::ui {
namespace {

using EventKind = ClusterEvent::Kind;

// `boots` has each node's ID and boot time.
EventLog::State Observed(std::uint64_t leader, std::uint64_t term, std::uint64_t alarms,
                         const std::vector<std::pair<std::uint64_t, std::int64_t>>& boots) {
  auto nodes = std::make_shared<std::vector<replica::Registration>>();
  for (const auto& [id, boot] : boots) {
    replica::Registration& node = nodes->emplace_back();
    node.id = NodeId(id);
    node.name = std::to_string(id);
    node.boot = boot;
  }
  return {NodeId(leader), term, alarms, nodes};
}

TEST(EventLog, RecordsEachElectionOnce) {
  EventLog log;
  log.Observe(1, Observed(1, 2, 0, {{1, 1}}));
  log.Observe(2, Observed(0, 2, 0, {{1, 1}}));
  log.Observe(3, Observed(1, 2, 0, {{1, 1}}));
  log.Observe(4, Observed(0, 3, 0, {{1, 1}}));
  log.Observe(5, Observed(1, 3, 0, {{1, 1}}));
  EXPECT_THAT(log.events(),
              testing::ElementsAre(ClusterEvent{EventKind::kElected, 5, 3, NodeId(1), "1"}));
}

TEST(EventLog, RecordsEachAlarm) {
  EventLog log;
  log.Observe(1, Observed(1, 2, 2, {}));
  log.Observe(2, Observed(1, 2, 4, {}));
  EXPECT_THAT(log.events(), testing::ElementsAre(ClusterEvent{EventKind::kAlarmCleared, 2, 2},
                                                 ClusterEvent{EventKind::kAlarmRaised, 2, 4}));
}

TEST(EventLog, RecordsNodesThatLeaveRestartAndJoin) {
  EventLog log;
  log.Observe(1, Observed(1, 2, 0, {{1, 0}, {2, 1}, {3, 1}}));
  log.Observe(2, Observed(1, 2, 0, {{1, 1}, {3, 2}, {4, 1}}));
  const auto of = [](EventKind kind, std::uint64_t id) {
    return ClusterEvent{kind, 2, 0, NodeId(id), std::to_string(id), NodeRole::kLearner};
  };
  EXPECT_THAT(log.events(),
              testing::ElementsAre(of(EventKind::kLeft, 2), of(EventKind::kRestarted, 3),
                                   of(EventKind::kJoined, 4)));
}

TEST(EventLog, ACleanStopExplainsOnlyTheDepartureOfThatProcess) {
  EventLog log;
  log.OnStopping(1, NodeId(2));
  log.Observe(1, Observed(1, 2, 0, {{2, 1}, {3, 1}}));
  for (const std::uint64_t id : {2U, 2U, 3U, 9U}) log.OnStopping(2, NodeId(id));
  log.Observe(2, Observed(1, 2, 0, {{3, 2}}));
  log.Observe(2, Observed(1, 2, 0, {}));
  const auto of = [](EventKind kind, std::uint64_t id) {
    return ClusterEvent{kind, 2, 0, NodeId(id), std::to_string(id), NodeRole::kLearner};
  };
  EXPECT_THAT(log.events(),
              testing::ElementsAre(of(EventKind::kStopped, 2), of(EventKind::kStopped, 3),
                                   of(EventKind::kRestarted, 3), of(EventKind::kLeft, 3)));
}

TEST(EventLog, RecordsAVotersOutageButNotItsFirstConnection) {
  EventLog log;
  log.OnVoterConnection(1, NodeId(2), false);
  log.Observe(1, Observed(1, 2, 0, {{1, 1}, {2, 1}}));
  log.OnVoterConnection(2, NodeId(2), true);
  for (const std::uint64_t id : {2U, 2U, 9U}) log.OnVoterConnection(3, NodeId(id), false);
  for (const std::uint64_t id : {2U, 2U, 9U}) log.OnVoterConnection(4, NodeId(id), true);
  EXPECT_THAT(log.events(),
              testing::ElementsAre(ClusterEvent{EventKind::kUnreachable, 3, 0, NodeId(2), "2"},
                                   ClusterEvent{EventKind::kReachable, 4, 0, NodeId(2), "2"}));
}

TEST(EventLog, RecordsItsOwnStallAndBlamesNoVoterThatReconnects) {
  EventLog log;
  log.Observe(1, Observed(1, 2, 0, {{1, 1}, {2, 1}, {3, 1}}));
  for (const Time second : {1, 2, 5}) log.Tick(second * kSecond);
  for (const std::uint64_t id : {2U, 3U}) log.OnVoterConnection(25 * kSecond, NodeId(id), false);
  log.Tick(25 * kSecond);
  log.OnVoterConnection(26 * kSecond, NodeId(2), true);
  for (Time second = 26; second <= 32; ++second) log.Tick(second * kSecond);
  EXPECT_THAT(
      log.events(),
      testing::ElementsAre(ClusterEvent{EventKind::kStalled, 5 * kSecond, 20 * kSecond},
                           ClusterEvent{EventKind::kUnreachable, 30 * kSecond, 0, NodeId(3), "3"}));
}

TEST(EventLog, KeepsTheNewestEvents) {
  EventLog log;
  for (std::uint64_t term = 1; term <= 200; ++term) log.Observe(7, Observed(1, term, 0, {{1, 1}}));
  ASSERT_EQ(log.events().size(), kEventsMax);
  EXPECT_EQ(log.events().back().number, 200U);
}

}  // namespace
}  // namespace coppice::ui
