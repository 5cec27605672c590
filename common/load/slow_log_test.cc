#include "common/load/slow_log.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>

namespace coppice::load {
namespace {

TEST(SlowLog, ALineSaysWhoWhatAndWhereTheTimeWent) {
  EXPECT_EQ(Describe({.method = "Range",
                      .key = "/a/",
                      .range_end = "/a0",
                      .user = "etl",
                      .origin = {0, 0xffff0a000007, 41202},
                      .took = 5021 * kMillisecond,
                      .work = 4979 * kMillisecond,
                      .sending = 30 * kMillisecond,
                      .keys = 1000,
                      .bytes_in = 41,
                      .bytes_out = 500,
                      .served_by = NodeId(0x8e)}),
            R"(slow request: Range of "/a/" to "/a0" by user "etl" from 10.0.0.7:41202 took )"
            "5.021s (waiting 12ms, reading 4.979s, sending 30ms): 1000 keys scanned, 41 bytes in, "
            "500 bytes out, served by node 8e");
}

TEST(SlowLog, CountsEachRangeOfAReadOnlyTransaction) {
  SlowLog log;
  for (int i = 0; i < SlowLog::kBurst; ++i) log.Add({});
  log.Add({.method = "Txn", .key = "a", .operations = 30, .requests = 20, .took = kSecond});
  log.Add({.method = "Txn", .key = "b", .operations = 9, .requests = 7, .took = 2 * kSecond});
  log.Add({.method = "Range"});
  const std::string line = log.Tick().value_or("");
  EXPECT_THAT(line, testing::HasSubstr(R"(Txn with 7 ranges, one of "b")"));
  EXPECT_THAT(line, testing::HasSubstr("; 21 cheaper slow requests"));
}

TEST(SlowLog, DelaysNameTheirNodesAndLeaveOutTheRequestsOwnWork) {
  const Delays delays = {{WaitStage::kSilence, NodeId(7), kSecond},
                         {WaitStage::kLogSync, NodeId(1), 2 * kSecond},
                         {WaitStage::kApply, NodeId(1), 4 * kSecond}};
  EXPECT_THAT(
      Describe({.method = "Txn",
                .writes = true,
                .took = 8 * kSecond,
                .limited = kSecond,
                .work = 3 * kSecond,
                .served_by = NodeId(1),
                .delays = [&] { return Delays(delays); },
                .name_of = [](NodeId node) { return node == NodeId(1) ? "v\n" : ""; }}),
      testing::EndsWith(R"((rate limit 1.000s, silent backend node 7 1.000s, log sync at "v\x0a" )"
                        R"(2.000s, apply at "v\x0a" 1.000s, applying 3.000s): 0 bytes in, )"
                        R"(0 bytes out, served by "v\x0a")"));
}

TEST(SlowLog, AFailureIsNotCalledAWait) {
  EXPECT_EQ(Describe({.method = "Range", .origin = {0, 0x8e, 0}, .took = kSecond, .error = "late"}),
            R"(slow request: Range from node 8e took 1.000s: 0 bytes in, 0 bytes out, )"
            R"(failed with "late")");
}

TEST(SlowLog, KeysAndNamesStayShortText) {
  const std::string key = "\n\x1b\xff" + std::string(1 << 20, 'k');
  const std::string line = Describe({.method = "Put", .key = key, .user = "a\" from"});
  EXPECT_THAT(line, testing::HasSubstr(R"(of "\x0a\x1b\xffkk)"));
  EXPECT_THAT(line, testing::HasSubstr(R"(kk"... by user "a\" from" from)"));
  EXPECT_LT(line.size(), 300U);
}

TEST(SlowLog, VictimsDoNotCrowdOutTheCulprit) {
  SlowLog log;
  const SlowRequest victim{.method = "Put", .took = 6 * kSecond};
  for (int i = 0; i < SlowLog::kBurst; ++i) EXPECT_TRUE(log.Add(victim));
  for (int second = 0; second < 3; ++second) {
    EXPECT_FALSE(log.Add(victim));
    EXPECT_FALSE(log.Add({.method = "Range", .took = kSecond, .work = kSecond}));
    EXPECT_FALSE(log.Add(victim));
    const std::string line = log.Tick().value_or("");
    EXPECT_THAT(line, testing::StartsWith("slow request: Range"));
    EXPECT_THAT(line, testing::EndsWith("; 2 cheaper slow requests were not logged"));
  }
  for (int i = 0; i < SlowLog::kBurst; ++i) EXPECT_FALSE(log.Tick());
  EXPECT_TRUE(log.idle());
  EXPECT_TRUE(log.Add(victim));
}

}  // namespace
}  // namespace coppice::load
