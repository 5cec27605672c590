#include "common/process/flags/flag_values.h"

#include <gtest/gtest.h>

namespace coppice::process {
namespace {

TEST(FlagValues, Booleans) {
  for (const char* text : {"true", "True", "T", "1", "yes", "On", "true\r"}) {
    EXPECT_EQ(ParseBoolValue(text), true) << text;
  }
  for (const char* text : {"false", "FALSE", "f", "0", "No", "off"}) {
    EXPECT_EQ(ParseBoolValue(text), false) << text;
  }
  for (const char* text : {"", "ture"}) EXPECT_EQ(ParseBoolValue(text), std::nullopt) << text;
}

TEST(FlagValues, Integers) {
  for (const char* text : {"1000", "+1000", " 1000 ", "1_000", "0x3E8", "0o1750", "01750",
                           "0b1111101000", "1e+03", "1000.0"}) {
    EXPECT_EQ(ParseNumberValue<int>(text), 1000) << text;
  }
  for (const char* text :
       {"", "1.5", "1,000", "2G", "0x", "0x-1", "nan", "inf", "2147483648", "1e30"}) {
    EXPECT_EQ(ParseNumberValue<int>(text), std::nullopt) << text;
  }
  EXPECT_EQ(ParseNumberValue<int>("-0x10"), -16);
  EXPECT_EQ(ParseNumberValue<std::uint64_t>("18446744073709551615"), UINT64_MAX);
  EXPECT_EQ(ParseNumberValue<std::uint64_t>("18446744073709551616"), std::nullopt);
  EXPECT_EQ(ParseNumberValue<std::uint64_t>("-1"), std::nullopt);
}

TEST(FlagValues, Sizes) {
  for (const char* text : {"8589934592", "8.589934592e+09", "0x200000000", "8GiB", "8Gi", "8gib",
                           " 8 GiB ", "8192MiB", "8388608KiB", "0.0078125TiB", "8589934592B"}) {
    EXPECT_EQ(ParseSizeValue<std::uint64_t>(text), std::uint64_t{8} << 30) << text;
  }
  for (const char* text : {"4.1MB", "4.1M", "4100kB", "0.0041GB"}) {
    EXPECT_EQ(ParseSizeValue<std::int64_t>(text), 4'100'000) << text;
  }
  EXPECT_EQ(ParseSizeValue<std::int64_t>("0x1B"), 27);
  EXPECT_EQ(ParseSizeValue<std::int64_t>("-1"), -1);
  for (const char* text : {"", "B", "GiB", "8iB", "8i", "8XB", "8GiBB", "8GG", "1,5GiB", "1.5",
                           "1.5B", "-1GiB", "nanGiB", "infGiB", "8388608TiB", "8GiB/s"}) {
    EXPECT_EQ(ParseSizeValue<std::uint64_t>(text), std::nullopt) << text;
  }
}

TEST(FlagValues, Durations) {
  for (const char* text : {"90s", "1.5m", "+1m30s", ".025h", "90000000\u00b5s", "90000000\u03bcs",
                           "90000000999ns", "90000000000", "9e+10"}) {
    EXPECT_EQ(ParseDurationOrNanos(text), 90 * kSecond) << text;
  }
  for (const char* text : {"", "s", "5 s", "-1ns", "-5", "inf", "876001h", "1.5"}) {
    EXPECT_EQ(ParseDurationOrNanos(text), std::nullopt) << text;
  }
}

TEST(FlagValues, ADayIs24Hours) {
  for (const char* text : {"1.5d", "+1d12h", "1d11h60m", "0d36h", ".5d24h"}) {
    EXPECT_EQ(ParseDurationOrNanos(text), kSecond * 36 * 3600) << text;
  }
  for (const char* text : {"d", ".d", "-1d", "1d-1h", "1d+1h", "1d0", "1d5", "1dd", "1d1d", "1h1d",
                           "1dinf", "1 d", "1D", "1day", "36501d", "99999999999999999999d"}) {
    EXPECT_EQ(ParseDurationOrNanos(text), std::nullopt) << text;
  }
}

TEST(FlagValues, ListItemsAreTrimmed) {
  EXPECT_EQ(SplitListValue("a, b c ,,\nd,"), (std::vector<std::string>{"a", "b c", "d"}));
}

}  // namespace
}  // namespace coppice::process
