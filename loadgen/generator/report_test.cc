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

TEST(Report, ShowsAnErrorMessageThatIsNotUtf8) {
  RunResult result = OneSecond(1, 0.1);
  result.errors["key \"\xff\"\nis bad"] = 3;
  const StatusOr<std::string> table = TableOf(ToJson(Options(), result));
  ASSERT_TRUE(table.ok()) << table.status();
  EXPECT_NE(table->find("3 x key \"\uFFFD\" is bad\n"), std::string::npos) << *table;
}

TEST(Report, RefusesOtherJson) {
  for (const char* json : {"", "{", "[]", "{}", R"({"series": [1]})", "\"\xff\""}) {
    EXPECT_EQ(TableOf(json).status().code(), StatusCode::kInvalidArgument) << json;
  }
}

std::string HeadingOf(const std::vector<std::string>& words, const RunResult& result) {
  const std::string table = TableOf(ToJson(ParseRun(words).value(), result)).value();
  return table.substr(0, table.find('\n'));
}

TEST(Report, DescribesWhatWasMeasured) {
  RunResult result = OneSecond(1, 0.1);
  result.series[0].values.Add(256);
  EXPECT_EQ(HeadingOf({"range", "--target=a:1", "--keys=5", "--value-size=1024"}, result),
            "range linearizable on a:1: 5 keys of 256 B, uniform, 8 x 32 in flight, 1.0 s");
  RunResult other = OneSecond(1, 0.1);
  other.series[0].values.Add(1024);
  result.Merge(other);
  result.partial = true;
  EXPECT_EQ(HeadingOf({"put", "--target=a:1", "--keys=5", "--consistency=bounded"}, result),
            "put linearizable on a:1: 5 keys of 256 to 1024 B (mean 640), uniform, 8 x 32 in "
            "flight, 1.0 s, partial");
  EXPECT_EQ(HeadingOf({"grant", "--target=a:1"}, OneSecond(1, 0.1)),
            "grant linearizable on a:1: 8 x 32 in flight, 1.0 s");
}

}  // namespace
}  // namespace coppice::loadgen
