#include "common/process/huge_page_policy.h"

#include <gtest/gtest.h>

namespace coppice::process {
namespace {

constexpr std::size_t kHeapMib = 1U << 20;

// Returns the last decision for a heap that keeps this size for a minute.
bool AfterAMinuteAt(HugePagePolicy& policy, std::size_t mib) {
  for (int second = 0; second < 59; ++second) policy.Sample(mib * kHeapMib);
  return policy.Sample(mib * kHeapMib);
}

TEST(HugePagePolicy, ASmallHeapGetsNone) {
  HugePagePolicy policy;
  EXPECT_FALSE(policy.Sample(5 * kHeapMib));
  EXPECT_FALSE(AfterAMinuteAt(policy, 15));
  EXPECT_TRUE(policy.Sample(16 * kHeapMib));
}

TEST(HugePagePolicy, SuspendsHugePagesOnlyBelowHalfThePeak) {
  HugePagePolicy policy;
  EXPECT_TRUE(AfterAMinuteAt(policy, 400));
  EXPECT_TRUE(AfterAMinuteAt(policy, 200));
  EXPECT_FALSE(policy.Sample(199 * kHeapMib));
  EXPECT_TRUE(AfterAMinuteAt(policy, 250));
}

TEST(HugePagePolicy, AHeapThatGrowsAgainGetsThemAtOnce) {
  HugePagePolicy policy;
  AfterAMinuteAt(policy, 400);
  ASSERT_FALSE(AfterAMinuteAt(policy, 20));
  EXPECT_FALSE(policy.Sample(20 * kHeapMib + 4096));
  EXPECT_TRUE(policy.Sample(30 * kHeapMib));
  EXPECT_TRUE(policy.Sample(25 * kHeapMib)) << "a write buffer was flushed";
  EXPECT_FALSE(AfterAMinuteAt(policy, 25));
}

// A heap of 500 MiB that had 800, and whose filled gaps exceed the allowance.
HugePagePolicy WithFilledGaps() {
  HugePagePolicy policy;
  policy.Sample(800 * kHeapMib);
  EXPECT_TRUE(policy.Sample(500 * kHeapMib, 20 * kHeapMib));
  EXPECT_FALSE(policy.Sample(500 * kHeapMib, 60 * kHeapMib));
  return policy;
}

TEST(HugePagePolicy, FilledGapsSuspendThemUntilTheHeapReusesThose) {
  HugePagePolicy policy = WithFilledGaps();
  EXPECT_FALSE(policy.Sample(540 * kHeapMib, 20 * kHeapMib));
  EXPECT_TRUE(AfterAMinuteAt(policy, 540));
}

TEST(HugePagePolicy, ABurstThatHidesFilledGapsGetsNone) {
  HugePagePolicy policy = WithFilledGaps();
  EXPECT_FALSE(AfterAMinuteAt(policy, 650));
  EXPECT_FALSE(AfterAMinuteAt(policy, 820));
  EXPECT_FALSE(policy.Sample(500 * kHeapMib)) << "its freed pages are still counted";
}

TEST(HugePagePolicy, AHeapThatOutgrowsItsFilledGapsGetsThem) {
  HugePagePolicy policy = WithFilledGaps();
  EXPECT_FALSE(policy.Sample(850 * kHeapMib, 70 * kHeapMib));
  EXPECT_TRUE(policy.Sample(901 * kHeapMib, 70 * kHeapMib));
}

TEST(HugePagePolicy, OtherMemoryDoesNotSuspendThemNearThePeak) {
  HugePagePolicy policy;
  EXPECT_TRUE(policy.Sample(800 * kHeapMib, 200 * kHeapMib));
  EXPECT_TRUE(policy.Sample(750 * kHeapMib, 200 * kHeapMib));
}

}  // namespace
}  // namespace coppice::process
