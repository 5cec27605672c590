#include "client/ctl/history/times.h"

#include <gtest/gtest.h>

namespace coppice::ctl {
namespace {

std::string ParsedTime(std::string_view text) {
  Micros time = 0;
  return ParseTime(text, 86'400 * kSecond, time) ? TimeText(time) : "bad";
}

TEST(Times, AreAbsoluteOrAnAge) {
  EXPECT_EQ(ParsedTime("2027-01-03T15:05:00.25+01:00"), "2027-01-03T14:05:00.250000Z");
  EXPECT_EQ(ParsedTime("2027-01-03 14:05:00,25+00:00"), "2027-01-03T14:05:00.250000Z");
  EXPECT_EQ(ParsedTime("1h30m"), "1970-01-01T22:30:00.000000Z");
  EXPECT_EQ(ParsedTime("now"), "1970-01-02T00:00:00.000000Z");
}

TEST(Times, MayHaveAnyFormWhoseZoneIsCertain) {
  for (const char* text : {"2027-01-03 14:05:00 UTC", "2027-01-03T15:05:00+0100",
                           "2027-01-03 15:05:00 +0100", "2027-01-03 15:05:00 +0100 CET",
                           "2027-01-03 09:05:00-05", "2027-01-03t14:05z", "2027-01-03 14:05 GMT"}) {
    EXPECT_EQ(ParsedTime(text), "2027-01-03T14:05:00.000000Z") << text;
  }
  for (const char* text : {"2027-01-03 14:05:00 CST", "2027-01-03 14:05:00 UTC+1", "2027-01-03",
                           "2027-02-30 14:05:00 UTC", " "}) {
    EXPECT_EQ(ParsedTime(text), "bad") << text;
  }
}

TEST(Times, NeedAZoneOrAUnit) {
  for (const char* text : {"", "0", "10", "-1m", "25h", "2027-01-03T14:05:00", "infinite-future"}) {
    EXPECT_EQ(ParsedTime(text), "bad") << text;
  }
}

TEST(Times, ARangeHasTwo) {
  Micros from = 0;
  Micros to = 0;
  ASSERT_TRUE(ParseTimeRange("1.5s..now", 9 * kSecond, from, to));
  EXPECT_EQ(to - from, 1500 * kMillisecond);
  for (const char* text : {"1s", "4..7", "1s..7", "1s.."}) {
    EXPECT_FALSE(ParseTimeRange(text, 9 * kSecond, from, to)) << text;
  }
}

}  // namespace
}  // namespace coppice::ctl
