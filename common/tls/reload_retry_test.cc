#include "common/tls/reload_retry.h"

#include <gtest/gtest.h>

namespace coppice::tls {
namespace {

TEST(ReloadRetry, RepeatsUntilItSucceedsAndPausesLongerAfterACostlyAttempt) {
  ReloadRetry retry;
  EXPECT_FALSE(retry.IsDue(kSecond));
  retry.OnFailure(0, kMillisecond, "denied");
  EXPECT_FALSE(retry.IsDue(kSecond - 1));
  EXPECT_TRUE(retry.IsDue(kSecond));
  retry.OnFailure(kSecond, 50 * kMillisecond, "denied");
  EXPECT_FALSE(retry.IsDue(5 * kSecond));
  EXPECT_TRUE(retry.IsDue(6 * kSecond));
  retry.OnSuccess();
  EXPECT_FALSE(retry.IsDue(1000 * kSecond));
}

TEST(ReloadRetry, LogsAnUnchangedErrorEveryTenMinutes) {
  ReloadRetry retry;
  int lines = 0;
  for (Time now = 0; now < 3600 * kSecond; now += kSecond) {
    lines += retry.OnFailure(now, 0, "denied") ? 1 : 0;
  }
  EXPECT_EQ(lines, 6);
  EXPECT_TRUE(retry.OnFailure(3600 * kSecond, 0, "corrupt"));
  retry.OnSuccess();
  EXPECT_TRUE(retry.OnFailure(3601 * kSecond, 0, "corrupt"));
}

}  // namespace
}  // namespace coppice::tls
