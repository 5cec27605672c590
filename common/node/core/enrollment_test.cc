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

TEST(Enrollment, TheFirstLearnerOfAClusterExpiresAfterItsOwnTtl) {
  replica::Registry registry;
  Enrollment enrollment(registry);
  const LeadingLog log;
  Index index;
  const auto step = [&](Time now) {
    Log::Input to_log;
    enrollment.Step(now, log, to_log);
    for (const std::string& change : to_log.registry) {
      std::vector<mvcc::MetaWrite> rows;
      registry.Apply(++index, change, rows);
      enrollment.StateChanged();
    }
  };
  step(kSecond);
  replica::Registration learner;
  learner.id = NodeId(2);
  learner.name = "l1";
  enrollment.Received(2 * kSecond, {{}, {learner}});
  for (Time now = 2 * kSecond; now < 12 * kSecond; now += kSecond) step(now);
  EXPECT_NE(registry.Find(learner.id), nullptr);
  step(12 * kSecond);
  EXPECT_EQ(registry.Find(learner.id), nullptr);
}

}  // namespace
}  // namespace coppice::node
