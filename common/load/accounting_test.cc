#include "common/load/accounting.h"

#include <gtest/gtest.h>
#include <malloc.h>

#include <map>
#include <memory>
#include <string>

namespace coppice::load {
namespace {

constexpr Time kAccountingStart = 100 * kSecond;
constexpr Cost kSmallRequest = {1, 100, 0.001, 0, 0};

io::Origin Ipv4Client(std::uint32_t number, std::uint16_t port = 4000) {
  return {0, 0xffff0a000000ULL + number, port};
}

// Returns whether the cost was in the sample.
bool Account(Accounting& accounting, Time now, const Accounting::Cause& cause, const Cost& cost) {
  const double weight = accounting.Count(now, cost);
  if (weight > 0) accounting.Attribute(cause, cost, weight);
  return weight > 0;
}

Cost CostIn(const Ranking& ranking, std::string_view name) {
  for (const Row& row : ranking.rows) {
    if (row.name == name) return row.cost;
  }
  return {};
}

TEST(PrefixOf, EndsAtASlash) {
  EXPECT_EQ(PrefixOf("/registry/pods/default/web", 2), "/registry/pods/");
  EXPECT_EQ(PrefixOf("registry/pods/default/web", 2), "registry/pods/");
  EXPECT_EQ(PrefixOf("/registry/pods/default/web", 1), "/registry/");
  EXPECT_EQ(PrefixOf("/jobs/17", 2), "/jobs/");
  EXPECT_EQ(PrefixOf("/leader", 2), "/leader");
  EXPECT_EQ(PrefixOf("plain", 2), "plain");
}

TEST(Sketch, StaysWithinItsSizeAndItsError) {
  Sketch sketch;
  Rng rng(1);
  std::map<std::string, double> truth;
  Cost total{};
  for (int i = 0; i < 30'000; ++i) {
    const std::string name = std::to_string(rng.Below(std::uint64_t{1} << rng.Below(21)));
    const Cost cost = {1, static_cast<double>(rng.Below(100)), 0, 0, 0};
    AddTo(total, cost);
    sketch.Add(name, cost, total);
    truth[name] += cost[kBytes];
    ASSERT_LT(sketch.size(), Sketch::kCapacity);
  }
  const Ranking ranking = sketch.Rank(total);
  EXPECT_EQ(ranking.rows.front().name, "0");
  EXPECT_LT(ranking.error[kBytes], total[kBytes] / 20);
  for (const auto& [name, bytes] : truth) {
    const double listed = CostIn(ranking, name)[kBytes];
    ASSERT_LE(listed, bytes);
    ASSERT_GE(listed + ranking.error[kBytes], bytes);
  }
}

TEST(Accounting, ALightLoadIsExactAndThenForgotten) {
  Accounting accounting;
  Time now = kAccountingStart;
  for (; now < kAccountingStart + 5 * kSecond; now += 10 * kMillisecond) {
    ASSERT_TRUE(Account(accounting, now, {Ipv4Client(7), "etl", "/a/"}, kSmallRequest));
  }
  const Usage usage = accounting.Report(now);
  EXPECT_DOUBLE_EQ(usage.total[kRequests], 100);
  EXPECT_DOUBLE_EQ(CostIn(usage.rankings[kClients], "10.0.0.7")[kBytes], 10'000);
  EXPECT_DOUBLE_EQ(CostIn(usage.rankings[kConnections], "10.0.0.7:4000")[kRequests], 100);
  EXPECT_DOUBLE_EQ(CostIn(usage.rankings[kUsers], "etl")[kRequests], 100);
  EXPECT_DOUBLE_EQ(CostIn(usage.rankings[kPrefixes], "/a/")[kRequests], 100);
  EXPECT_DOUBLE_EQ(accounting.Report(now + 2 * kSecond).total[kRequests], 100.0 / 3);
  EXPECT_EQ(accounting.Report(now + 3 * kSecond), Usage());
}

TEST(Accounting, NamesEveryKindOfAddress) {
  Accounting accounting;
  Account(accounting, kAccountingStart, {{0xfd00ULL << 48, 7, 80}, "", {}}, kSmallRequest);
  Account(accounting, kAccountingStart, {{0, 1, 81}, "", {}}, kSmallRequest);
  Account(accounting, kAccountingStart, {{}, "", {}}, kSmallRequest);
  const Usage usage = accounting.Report(kAccountingStart);
  for (const char* name : {"fd00::7", "::1", "unix"}) {
    EXPECT_GT(CostIn(usage.rankings[kClients], name)[kRequests], 0) << name;
  }
  for (const char* name : {"[fd00::7]:80", "[::1]:81", "unix"}) {
    EXPECT_GT(CostIn(usage.rankings[kConnections], name)[kRequests], 0) << name;
  }
  EXPECT_TRUE(usage.rankings[kPrefixes].rows.empty());
}

TEST(Accounting, FindsATwentiethOfAHeavyLoadAmongTenThousand) {
  Accounting accounting;
  Rng rng(2);
  int sampled = 0;
  Time now = kAccountingStart;
  for (; now < kAccountingStart + 5 * kSecond; now += 20) {
    const bool heavy = now >= kAccountingStart + kSecond && rng.Chance(0.05);
    const auto number = static_cast<std::uint32_t>(heavy ? 1 : 2 + rng.Below(10'000));
    const std::string prefix = std::to_string(number);
    sampled += Account(accounting, now, {Ipv4Client(number), "", prefix}, kSmallRequest) ? 1 : 0;
  }
  EXPECT_LT(sampled, 27'000) << "of 250,000";
  const Usage usage = accounting.Report(now);
  EXPECT_DOUBLE_EQ(usage.total[kRequests], 50'000);
  EXPECT_EQ(usage.rankings[kClients].rows.front().name, "10.0.0.1");
  EXPECT_NEAR(CostIn(usage.rankings[kClients], "10.0.0.1")[kRequests], 2500, 250);
  EXPECT_NEAR(CostIn(usage.rankings[kPrefixes], "1")[kRequests], 2500, 250);
}

TEST(Accounting, KeepsTheUsersOfAConnectionApart) {
  Accounting accounting;
  for (std::uint16_t port = 1; port <= 150; ++port) {
    for (const char* user : {"a", "b", "b"}) {
      Account(accounting, kAccountingStart, {Ipv4Client(port % 2, port), user, {}}, kSmallRequest);
    }
  }
  const Usage usage = accounting.Report(kAccountingStart);
  EXPECT_DOUBLE_EQ(CostIn(usage.rankings[kUsers], "a")[kRequests], 50);
  EXPECT_DOUBLE_EQ(CostIn(usage.rankings[kUsers], "b")[kRequests], 100);
  EXPECT_DOUBLE_EQ(CostIn(usage.rankings[kClients], "10.0.0.1")[kRequests], 75);
  for (const Row& row : usage.rankings[kConnections].rows) EXPECT_DOUBLE_EQ(row.cost[kRequests], 1);
  Account(accounting, kAccountingStart, {Ipv4Client(1), "a", {}}, kSmallRequest);
  EXPECT_EQ(accounting.Report(kAccountingStart + 10 * kSecond), Usage());
}

TEST(Accounting, AMillionNamesTakeLessThanAMebibyte) {
  const auto allocated = [] { return mallinfo2().uordblks + mallinfo2().hblkhd; };
  const std::size_t before = allocated();
  const auto accounting = std::make_unique<Accounting>();
  std::size_t most = before;
  for (std::uint32_t i = 0; i < 1'000'000; ++i) {
    const std::string name = std::to_string(i) + std::string(200, 'x');
    Account(*accounting, kAccountingStart + i * 5, {{1, i, 80}, name, name}, kSmallRequest);
    if (i % 1000 == 0) most = std::max(most, allocated());
  }
  if (most == before) GTEST_SKIP() << "the allocator is not glibc's";
  RecordProperty("bytes", std::to_string(most - before));
  EXPECT_LT(most - before, 1U << 20);
}

TEST(Accounting, ARareHeavyRequestIsAlwaysInTheSample) {
  Accounting accounting;
  Time now = kAccountingStart;
  for (; now < kAccountingStart + kSecond; now += 20) {
    Account(accounting, now, {Ipv4Client(1), "", "/a/"}, kSmallRequest);
    if (now % (250 * kMillisecond) != 0) continue;
    EXPECT_EQ(accounting.Count(now, {1, 1e6, 0.001, 0, 0}), 1);
    EXPECT_EQ(accounting.Count(now, {1, 100, 5, 0, 0}), 1);
  }
}

}  // namespace
}  // namespace coppice::load
