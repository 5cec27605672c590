#include "common/node/core/progress_check.h"

#include <gtest/gtest.h>

namespace coppice::node {
namespace {

TEST(ProgressCheck, AnErrorCountsAtOnce) {
  ProgressCheck check;
  EXPECT_NE(check.Step(1, {.apply_fails = true}), nullptr);
  EXPECT_NE(check.Step(2, {.log_full = true}), nullptr);
  EXPECT_EQ(check.Step(3, {}), nullptr);
}

TEST(ProgressCheck, AnUnknownCauseCountsAfterAWhile) {
  ProgressCheck check;
  Time now = 0;
  for (; now < ProgressCheck::kPatience; now += kSecond) {
    EXPECT_EQ(check.Step(now, {.pending = true}), nullptr);
  }
  EXPECT_NE(check.Step(now, {.pending = true}), nullptr);
  EXPECT_EQ(check.Step(now, {.applied = Index(1), .pending = true}), nullptr);
}

TEST(ProgressCheck, WaitingForEtcdCountsAlthoughOtherEntriesAreApplied) {
  ProgressCheck check;
  EXPECT_EQ(check.Step(0, {.etcd_unreachable = true}), nullptr);  // the leader may reach it
  EXPECT_NE(check.Step(0, {.awaits_etcd = true, .etcd_unreachable = true}), nullptr);
  Index applied;
  for (Time now = 0; now <= ProgressCheck::kPatience; now += kSecond) {
    applied = applied + 1;
    EXPECT_EQ(check.Step(now, {.applied = applied, .awaits_etcd = true}) != nullptr,
              now == ProgressCheck::kPatience);
  }
}

TEST(ProgressCheck, ASlowIdleOrPausedNodeIsNotStalled) {
  ProgressCheck check;
  Time now = 0;
  for (std::uint64_t i = 0; i < 100; ++i) {
    EXPECT_EQ(check.Step(now += kSecond, {.applied = Index(i / 10), .pending = true}), nullptr);
  }
  for (int i = 0; i < 100; ++i)
    EXPECT_EQ(check.Step(now += kSecond, {.applied = Index(9)}), nullptr);
  EXPECT_EQ(check.Step(now + 100 * kSecond, {.applied = Index(9), .pending = true}), nullptr);
}

}  // namespace
}  // namespace coppice::node
