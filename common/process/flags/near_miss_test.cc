#include "common/process/flags/near_miss.h"

#include <gtest/gtest.h>

#include <vector>

namespace coppice::process {
namespace {

TEST(NearMiss, AShortNameMayHaveOneSlipAndALongOneTwo) {
  const std::vector<std::string> names = {"--name", "--trusted-ca-file"};
  for (const char* given : {"nmae", "nam", "names", "neme", "NA_ME"}) {
    EXPECT_EQ(FindNearMiss(given, names), "--name") << given;
  }
  for (const char* given :
       {"trustedCaFile", "trusted-ca-flie", "trust-ca-file", "rtusted-ca-fil"}) {
    EXPECT_EQ(FindNearMiss(given, names), "--trusted-ca-file") << given;
  }
  for (const char* given : {"", "home", "na", "namespace", "trusted-crt-files"}) {
    EXPECT_EQ(FindNearMiss(given, names), "") << given;
  }
}

TEST(NearMiss, TheClosestNameWins) {
  const std::vector<std::string> names = {"--peer-crl-file", "--peer-cert-file"};
  EXPECT_EQ(FindNearMiss("peer-cret-file", names), "--peer-cert-file");
  EXPECT_EQ(FindNearMiss("peer-crl-fil", names), "--peer-crl-file");
}

TEST(NearMiss, ARealWordIsNoSlip) {
  EXPECT_TRUE(DiffersByARealWord("--client-ca-file", "--client-crl-file"));
  EXPECT_TRUE(DiffersByARealWord("--client-cert-path", "--client-cert-auth"));
  EXPECT_FALSE(DiffersByARealWord("--client-ca-flie", "--client-crl-file"));
  EXPECT_FALSE(DiffersByARealWord("--trusted-crt-file", "--trusted-ca-file"));
}

TEST(NearMiss, WordsMayBeMissingOrOneAdded) {
  for (const char* given : {"--trusted-ca", "--trusted_file", "--client-trusted-ca-file"}) {
    EXPECT_TRUE(HasTheWordsOf(given, "--trusted-ca-file")) << given;
  }
  for (const char* given : {"--file", "--ca-trusted", "--my-own-trusted-ca-file"}) {
    EXPECT_FALSE(HasTheWordsOf(given, "--trusted-ca-file")) << given;
  }
  EXPECT_FALSE(HasTheWordsOf("--backup-cert-file", "--cert-file"));
}

}  // namespace
}  // namespace coppice::process
