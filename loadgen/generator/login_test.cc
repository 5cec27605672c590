#include "loadgen/generator/login.h"

#include <gtest/gtest.h>

namespace coppice::loadgen {
namespace {

StatusOr<Options> ParseWithTarget(const std::string& scenario, std::vector<std::string> flags) {
  flags.insert(flags.begin(), {scenario, "--target=127.0.0.1:2379"});
  return ParseRun(flags);
}

TEST(Users, ThePasswordStartsAtTheFirstColon) {
  const auto options = ParseWithTarget("range", {"--user=ann:a:b"});
  ASSERT_TRUE(options.ok());
  EXPECT_EQ(options->password, "a:b");
  EXPECT_EQ(UserName(*options, UserOf(*options, 7)), "ann");
}

TEST(Users, ConnectionsTakeNumberedUsersInTurn) {
  auto options = ParseWithTarget("range", {"--user=u:pw", "--users=3"});
  ASSERT_TRUE(options.ok());
  options->tokens = {"t0", "t1", "t2"};
  EXPECT_EQ(UserName(*options, UserOf(*options, 5)), "u2");
  EXPECT_EQ(TokenMetadata(*options, 4), (std::vector<rpc::Header>{{"token", "t1"}}));
}

TEST(Users, NoTokenIsSentWithoutAUser) {
  EXPECT_TRUE(TokenMetadata(ParseWithTarget("range", {}).value(), 0).empty());
}

TEST(Users, EachNeedsAConnection) {
  EXPECT_FALSE(ParseWithTarget("range", {"--user=u:pw", "--users=9"}).ok());
  EXPECT_TRUE(ParseWithTarget("range", {"--user=u:pw", "--users=9", "--connections=9"}).ok());
  EXPECT_FALSE(
      ParseWithTarget("watch", {"--user=u:pw", "--users=9", "--watch-connections=9"}).ok());
  EXPECT_TRUE(ParseWithTarget("watch", {"--user=u:pw", "--users=9", "--watch-connections=9",
                                        "--watch-streams=9"})
                  .ok());
}

TEST(Users, BadFlagsAreRefusedWithoutQuotingThePassword) {
  EXPECT_EQ(MessageOf(ParseWithTarget("range", {"--user=:secret"}).status()),
            "--user: expected NAME:PASSWORD");
  EXPECT_FALSE(ParseWithTarget("range", {"--user=ann"}).ok());
  EXPECT_FALSE(ParseWithTarget("range", {"--users=2"}).ok());
}

}  // namespace
}  // namespace coppice::loadgen
