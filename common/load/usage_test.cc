#include "common/load/usage.h"

#include <gtest/gtest.h>

#include <string>

namespace coppice::load {
namespace {

// Its users are numbered from `first` on, and each makes as many requests as its number.
Usage UsageOfUsers(int first, int count) {
  Usage usage;
  for (int user = first; user < first + count; ++user) {
    const Cost cost = {static_cast<double>(user), 0, 0, 0, 0};
    usage.rankings[kUsers].rows.push_back({std::to_string(user), cost});
    AddTo(usage.total, cost);
  }
  return usage;
}

TEST(Usage, ASumKeepsTheHeaviestRowsAndBoundsTheRest) {
  Usage sum = UsageOfUsers(1, 60);
  sum.Add(UsageOfUsers(41, 60));
  const Ranking& users = sum.rankings[kUsers];
  ASSERT_EQ(users.rows.size(), kRowsMax);
  EXPECT_EQ(users.rows.front(), (Row{"60", {120, 0, 0, 0, 0}}));
  EXPECT_EQ(users.rows.back().name, "37");
  EXPECT_EQ(users.error[kRequests], 36);
}

TEST(Usage, RoundTrips) {
  Usage usage = UsageOfUsers(1, 3);
  usage.rankings[kPrefixes] = {{{std::string("\0\xff", 2), {0.25, 1e9, 0.5, 4, 5}}, {"", {}}},
                               {1, 2, 3, 4, 5}};
  Usage read;
  ASSERT_TRUE(DecodeUsage(EncodeUsage(usage), read));
  EXPECT_EQ(read, usage);
}

TEST(Usage, RefusesTooManyRowsAndCutInput) {
  Usage read;
  EXPECT_FALSE(DecodeUsage(EncodeUsage(UsageOfUsers(1, kRowsMax + 1)), read));
  const std::string bytes = EncodeUsage(UsageOfUsers(1, 3));
  EXPECT_FALSE(DecodeUsage(bytes.substr(0, bytes.size() - 1), read));
}

}  // namespace
}  // namespace coppice::load
