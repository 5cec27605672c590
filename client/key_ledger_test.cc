#include "client/key_ledger.h"

#include <gtest/gtest.h>

namespace coppice::client {
namespace {

TEST(KeyLedger, ReusesEtcdsKeyNameAfterACleanRelease) {
  KeyLedger ledger;
  EXPECT_EQ(ledger.Claim("m/7"), "m/7");
  ledger.Release(0, "m/7", {});
  EXPECT_EQ(ledger.NextDeadline(), kNever);
  EXPECT_EQ(ledger.Claim("m/7"), "m/7");
}

TEST(KeyLedger, TwoContendersOfOneSessionGetDifferentKeys) {
  KeyLedger ledger;
  EXPECT_EQ(ledger.Claim("m/7"), "m/7");
  EXPECT_EQ(ledger.Claim("m/7"), "m/7-1");
  EXPECT_EQ(ledger.Claim("n/7"), "n/7");
}

TEST(KeyLedger, NeverReusesAKeyWithAnUncertainFate) {
  for (const KeyFate fate :
       {KeyFate{.may_exist = true}, KeyFate{.late_create = true}, KeyFate{.late_delete = true}}) {
    KeyLedger ledger;
    ledger.Release(0, ledger.Claim("m/7"), fate);
    ledger.Swept(0, "m/7", true);
    EXPECT_EQ(ledger.Claim("m/7"), "m/7-1");
    ledger.Release(0, "m/7-1", fate);
    EXPECT_EQ(ledger.Claim("m/7"), "m/7-2");
  }
}

TEST(KeyLedger, RetriesAFailedDeletionEverySecondUntilTheKeyIsAbsent) {
  KeyLedger ledger;
  Time now = 0;
  ledger.Release(now, ledger.Claim("m/7"), {.may_exist = true});
  for (int i = 0; i < 20; ++i, now = ledger.NextDeadline()) {
    ASSERT_EQ(ledger.Due(now), "m/7");
    ledger.Swept(now, "m/7", false);
    EXPECT_EQ(ledger.Due(now), std::nullopt);
    EXPECT_LE(ledger.NextDeadline(), now + kSecond);
  }
  ledger.Swept(now, "m/7", true);
  EXPECT_EQ(ledger.suspects(), 0U);
}

TEST(KeyLedger, KeepsLookingForAKeyThatALateRequestMayCreate) {
  KeyLedger ledger;
  ledger.Release(0, ledger.Claim("m/7"), {.late_create = true});
  ledger.Swept(0, "m/7", true);
  EXPECT_EQ(ledger.NextDeadline(), 100 * kMillisecond);
  Time now = 0;
  for (int i = 0; i < 100; ++i) {
    now = ledger.NextDeadline();
    ASSERT_EQ(ledger.Due(now), "m/7");
    ledger.Swept(now, "m/7", true);
  }
  EXPECT_EQ(ledger.NextDeadline(), now + 60 * kSecond);
}

TEST(KeyLedger, AResumedSessionAdoptsTheOldestKeyAndSweepsTheRest) {
  EXPECT_FALSE(KeyLedger().MustInherit("m/7"));
  KeyLedger ledger(true);
  EXPECT_EQ(ledger.Inherit(0, "m/7", {"m/7-", "m/7-1x", "m/7-2", "m/7-3"}), "m/7-2");
  EXPECT_EQ(ledger.suspects(), 1U);
  EXPECT_EQ(ledger.Due(0), "m/7-3");
  EXPECT_EQ(ledger.Inherit(0, "m/7", {"m/7-2"}), std::nullopt);
  EXPECT_EQ(ledger.Claim("m/7"), "m/7-4");
  EXPECT_TRUE(ledger.MustInherit("n/7"));
  EXPECT_EQ(ledger.Inherit(0, "n/7", {}), std::nullopt);
  EXPECT_FALSE(ledger.MustInherit("n/7"));
}

TEST(KeyLedger, KeepsAnUnconfirmedInheritedKeyForTheNextClaim) {
  KeyLedger ledger(true);
  ASSERT_EQ(ledger.Inherit(0, "m/7", {"m/7"}), "m/7");
  ledger.Keep("m/7", {"m/7", {.may_exist = true, .late_create = true}});
  EXPECT_EQ(ledger.suspects(), 0U);
  EXPECT_FALSE(ledger.TakeKept("n/7").has_value());
  const KeptKey kept = ledger.TakeKept("m/7").value_or(KeptKey());
  EXPECT_EQ(kept.key, "m/7");
  EXPECT_TRUE(kept.fate.late_create);
  EXPECT_FALSE(ledger.TakeKept("m/7").has_value());
  EXPECT_EQ(ledger.Claim("m/7"), "m/7-1");
}

TEST(KeyLedger, ForgetsOnlyAbsentKeysWhenItIsFull) {
  KeyLedger ledger;
  ledger.Release(0, ledger.Claim("stuck/7"), {.may_exist = true});
  for (std::size_t i = 0; i < 2 * KeyLedger::kSuspectsMax; ++i) {
    const std::string key = ledger.Claim("m/7");
    ledger.Release(kSecond, key, {.late_create = true});
    ledger.Swept(kSecond, key, true);
  }
  EXPECT_EQ(ledger.suspects(), KeyLedger::kSuspectsMax);
  EXPECT_EQ(ledger.Due(0), "stuck/7");
}

}  // namespace
}  // namespace coppice::client
