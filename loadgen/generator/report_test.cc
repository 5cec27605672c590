#include "loadgen/generator/report.h"

#include <gtest/gtest.h>

namespace coppice::loadgen {
namespace {

RunResult OneSecond(std::uint64_t answered, double busy) {
  RunResult result;
  result.seconds = 1;
  result.series[0].ok = answered;
  result.busy = busy;
  return result;
}

std::string WarningsAt(double rate, const RunResult& result, Micros send_interval = 0) {
  Options options;
  options.rate = rate;
  options.send_interval = send_interval;
  const std::string table = TableOf(ToJson(options, result)).value();
  const std::size_t at = table.find("warning");
  return at == std::string::npos ? "" : table.substr(at);
}

TEST(Report, WarnsOfAMissedRate) {
  EXPECT_TRUE(WarningsAt(600000, OneSecond(6529, 0.1))
                  .starts_with("warning: missed the requested rate: 6529 of 600000"));
  EXPECT_EQ(WarningsAt(1000, OneSecond(990, 0.1)), "");
  EXPECT_EQ(WarningsAt(1000, OneSecond(800, 0.1), 200 * kMillisecond), "");
  EXPECT_EQ(WarningsAt(3, OneSecond(2, 0.1)), "");
  EXPECT_EQ(WarningsAt(0, OneSecond(2, 0.1)), "");
}

TEST(Report, MissingKeysNamePreloadUnlessItWasGiven) {
  RunResult result = OneSecond(5, 0.1);
  result.series[1].ok = result.series[kLeasedSeries].ok = 10;
  result.series[1].missing = result.series[kLeasedSeries].missing = 4;
  EXPECT_TRUE(WarningsAt(0, result).starts_with(
      "warning: keys were missing in 8 of 20 reads; add --preload"));
  Options preloaded;
  preloaded.preload = true;
  EXPECT_TRUE(Warnings(preloaded, result).empty());
}

TEST(Report, OneBusyThreadSaturatesTheGenerator) {
  RunResult result = OneSecond(500, 0.1);
  result.Merge(OneSecond(500, 0.95));
  EXPECT_EQ(result.ok(), 1000U);
  EXPECT_TRUE(WarningsAt(1000, result).starts_with("warning: the generator is saturated"));
}

}  // namespace
}  // namespace coppice::loadgen
