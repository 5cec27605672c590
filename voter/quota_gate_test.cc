#include "voter/quota_gate.h"

#include <gtest/gtest.h>

namespace coppice::voter {
namespace {

struct QuotaGateTest : ::testing::Test {
  using Verdict = QuotaGate::Verdict;

  Verdict Admit(std::uint64_t growth, Time now = 0) {
    const Verdict verdict = gate.Admit(now, {.growth = growth}, {.growth = pending}, [this] {
      ++measured;
      return used;
    });
    if (verdict == Verdict::kPropose) pending += growth;
    return verdict;
  }

  QuotaGate gate{8'000'000};
  std::uint64_t used = 0;
  std::uint64_t pending = 0;
  int measured = 0;
};

TEST_F(QuotaGateTest, PendingWritesDelayOthersButRaiseNoAlarm) {
  for (int i = 0; i < 8; ++i) EXPECT_EQ(Admit(1'000'000), Verdict::kPropose);
  EXPECT_EQ(Admit(1), Verdict::kWait);
  pending = 0;  // their compares failed
  EXPECT_EQ(Admit(1'000'000), Verdict::kPropose);
}

TEST_F(QuotaGateTest, AWriteThatDoesNotFitRaisesTheAlarmOnceInAWhile) {
  used = 7'500'000;
  EXPECT_EQ(Admit(1'000'000), Verdict::kRaiseAlarm);
  EXPECT_EQ(Admit(1'000'000), Verdict::kWait);
  EXPECT_EQ(Admit(1'000'000, kSecond), Verdict::kRaiseAlarm);
}

TEST_F(QuotaGateTest, DeletesPassAboveTheQuota) {
  used = 9'000'000;
  EXPECT_EQ(Admit(0), Verdict::kPropose);
}

TEST_F(QuotaGateTest, SmallWritesAreMeasuredRarelyAndStopAtTheQuota) {
  while (Admit(200) == Verdict::kPropose) ASSERT_LE(pending, 8'000'000U);
  EXPECT_EQ(pending, 8'000'000U);
  EXPECT_LT(measured, 40);
}

}  // namespace
}  // namespace coppice::voter
