#include "common/node/core/enrollment.h"

#include <gtest/gtest.h>

#include <string>
#include <vector>

namespace coppice::node {
namespace {

struct LeadingLog final : Log {
  void Step(Time /*now*/, Input /*input*/, Output& /*output*/) override {}
  bool HasWork() const override { return false; }
  Time NextDeadline() const override { return kNever; }
  Standing standing() const override { return {NodeId(1), Term(1), Index(1), true}; }
  bool HasWay() const override { return false; }
  replica::Registration Own() const override { return {}; }
  void Applied(std::span<const EntryPtr> /*done*/, mvcc::ApplyOutput& /*out*/) override {}
};

// A leader that a learner has joined at 2 s, and which hears no more of it.
struct LeaderWithSilentLearner {
  LeaderWithSilentLearner() {
    Step(kSecond);
    replica::Registration learner;
    learner.id = NodeId(2);
    learner.name = "l1";
    enrollment.Received(2 * kSecond, {{}, {learner}});
  }
  void Step(Time now, bool confirmed = true) {
    Log::Input to_log;
    to_log.round_confirmed = confirmed ? now : 0;
    enrollment.Step(now, log, to_log);
    for (const std::string& change : to_log.registry) {
      std::vector<mvcc::MetaWrite> rows;
      registry.Apply(++index, change, rows);
      enrollment.StateChanged();
    }
  }
  void Run(int from_s, int to_s, bool confirmed = true) {
    for (int second = from_s; second <= to_s; ++second) Step(second * kSecond, confirmed);
  }
  bool HasLearner() const { return registry.Find(NodeId(2)) != nullptr; }

  replica::Registry registry;
  Enrollment enrollment{registry};
  const LeadingLog log{};
  Index index;
};

TEST(Enrollment, TheFirstLearnerOfAClusterExpiresAfterItsOwnTtl) {
  LeaderWithSilentLearner leader;
  leader.Run(2, 11);
  EXPECT_TRUE(leader.HasLearner());
  leader.Run(12, 12);
  EXPECT_FALSE(leader.HasLearner());
}

TEST(Enrollment, APauseOrAnOutageDoesNotCountAsSilence) {
  for (const bool paused : {true, false}) {
    LeaderWithSilentLearner leader;
    leader.Run(2, 4);
    leader.Run(paused ? 24 : 5, 24, /*confirmed=*/false);
    leader.Run(25, 31);
    EXPECT_TRUE(leader.HasLearner());
    leader.Run(32, 32);
    EXPECT_FALSE(leader.HasLearner());
  }
}

}  // namespace
}  // namespace coppice::node
