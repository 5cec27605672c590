#include <gtest/gtest.h>

#include "common/auth/testing/test_rules.h"
#include "voter/attach/survey.h"

namespace coppice::attach {
namespace {

using auth::Change;

TEST(AttachedUsers, TheCutoversPasswordsKeepTheLogins) {
  auth::TestRules etcd;
  etcd.Apply(auth::RootAndAlice());
  Change following = ImportOf(*etcd.now);
  following.no_password = true;
  auth::TestRules ours;
  ours.Apply({following});
  const std::uint64_t epoch = ours.now->EpochOf(*ours.now->FindUser("alice"));
  ours.Apply({ImportOf(*etcd.now)});
  EXPECT_EQ(ours.now->FindUser("alice")->password, "hash of alice");
  EXPECT_EQ(ours.now->EpochOf(*ours.now->FindUser("alice")), epoch);
  ++following.revision;
  following.ends_logins = true;
  ours.Apply({following});
  EXPECT_GT(ours.now->EpochOf(*ours.now->FindUser("alice")), epoch);
}

TEST(AttachedEtcd, VersionsFrom3518To37AreSupported) {
  for (const char* version : {"3.5.18", "3.6.0-rc.1", "3.7.12"}) {
    EXPECT_EQ(WhyUnsupported(version), "") << version;
  }
  for (const char* version : {"3.5.9", "3.4.40", "3.8.0", "4.0.0", "", "x"}) {
    EXPECT_NE(WhyUnsupported(version), "") << version;
  }
}

TEST(AttachedEtcd, MetricsAreSummedByNameAndLabel) {
  const std::string_view text =
      "# HELP a b\na{s=\"x y\"} 1\na{s=\"z\"} 2e+01\nab 5\nb 2.147483648e+09";
  EXPECT_EQ(SumOfMetric(text, "a"), 21);
  EXPECT_EQ(SumOfMetric(text, "a", "\"z\""), 20);
  EXPECT_EQ(SumOfMetric(text, "b"), 2147483648.0);
  EXPECT_EQ(SumOfMetric(text, "c"), std::nullopt);
}

}  // namespace
}  // namespace coppice::attach
