#include "common/api/methods.h"

#include <gtest/gtest.h>

#include <map>
#include <set>
#include <string>

namespace coppice::api {
namespace {

TEST(Methods, AreEtcdsLocksElectionsHealthAndOurOwn) {
  std::map<std::string, int> per_service;
  for (const MethodInfo& info : Methods()) {
    const std::string path(info.path);
    ++per_service[path.substr(1, path.rfind('/') - 1)];
  }
  const std::map<std::string, int> expected = {
      {"etcdserverpb.KV", 6},      {"etcdserverpb.Watch", 1},       {"etcdserverpb.Lease", 5},
      {"etcdserverpb.Cluster", 5}, {"etcdserverpb.Maintenance", 8}, {"etcdserverpb.Auth", 17},
      {"v3lockpb.Lock", 2},        {"v3electionpb.Election", 5},    {"grpc.health.v1.Health", 2},
      {"coppice.Admin", 11}};
  EXPECT_EQ(per_service, expected);
}

TEST(Methods, PathsAndNumbersAreUnique) {
  std::set<std::string_view> paths;
  std::set<Method> numbers;
  for (const MethodInfo& info : Methods()) {
    EXPECT_TRUE(paths.insert(info.path).second) << info.path;
    EXPECT_NE(info.method, Method::kUnknown) << info.path;
    EXPECT_TRUE(numbers.insert(info.method).second) << info.path;
  }
}

TEST(Methods, AreFoundByNumber) {
  for (const MethodInfo& info : Methods()) EXPECT_EQ(FindMethod(info.method), &info);
  EXPECT_EQ(FindMethod(Method::kUnknown), nullptr);
  EXPECT_EQ(FindMethod(static_cast<Method>(65535)), nullptr);
}

TEST(Methods, OnlyRequestsToNodesTimeOutByThemselves) {
  for (const MethodInfo& info : Methods()) {
    EXPECT_EQ(info.timeout, info.to_node ? 7 * kSecond : 0) << info.path;
  }
}

TEST(Methods, HaveTheLastPartOfTheirPathAsName) {
  EXPECT_STREQ(FindMethod(Method::kRange)->name, "Range");
  EXPECT_STREQ(FindMethod(Method::kHealthCheck)->name, "Check");
}

TEST(Methods, NoWriteIsRetrySafe) {
  for (const MethodInfo& info : Methods()) {
    EXPECT_FALSE(info.writes && info.retry_safe) << info.path;
  }
}

TEST(Methods, AuthNumbersFollowTheProtoFile) {
  EXPECT_EQ(FindMethod(Method::kAuthEnable)->path, "/etcdserverpb.Auth/AuthEnable");
  const auto last = static_cast<Method>(static_cast<int>(Method::kAuthEnable) + 16);
  EXPECT_EQ(FindMethod(last)->path, "/etcdserverpb.Auth/RoleRevokePermission");
}

TEST(Methods, UnbuiltOnesSayWhichTheyAre) {
  const Status status = NotImplemented("/etcdserverpb.Lease/LeaseGrant");
  EXPECT_EQ(status.code(), StatusCode::kUnimplemented);
  EXPECT_EQ(MessageOf(status), "etcdserver: not implemented yet: /etcdserverpb.Lease/LeaseGrant");
}

}  // namespace
}  // namespace coppice::api
