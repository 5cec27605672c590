#include "common/process/data_dir/initial_cluster.h"

#include <gtest/gtest.h>

namespace coppice::process {
namespace {

TEST(InitialCluster, EqualUrlsInAnyOrderNeedNoLookup) {
  const auto never = [](const std::string& host) {
    ADD_FAILURE() << "looked up " << host;
    return std::vector<std::string>();
  };
  EXPECT_TRUE(CheckAdvertisedUrls({{"a", 1}, {"b", 1}}, {{"b", 1}, {"a", 1}}, never).ok());
  EXPECT_FALSE(CheckAdvertisedUrls({{"a", 1}}, {{"a", 2}}, never).ok());
  EXPECT_FALSE(CheckAdvertisedUrls({{"a", 1}}, {{"a", 1, true}}, never).ok());
  EXPECT_FALSE(CheckAdvertisedUrls({{"a", 1}}, {{"a", 1}, {"a", 2}}, never).ok());
}

TEST(InitialCluster, ANameMatchesAnyOfItsAddresses) {
  const auto look_up = [](const std::string& host) {
    using Addresses = std::vector<std::string>;
    if (host.starts_with("unknown")) return Addresses();
    return host == "a" ? Addresses{"::1", "127.0.0.1"} : Addresses{host};
  };
  EXPECT_TRUE(CheckAdvertisedUrls({{"a", 1}}, {{"127.0.0.1", 1}}, look_up).ok());
  EXPECT_FALSE(CheckAdvertisedUrls({{"a", 1}}, {{"127.0.0.2", 1}}, look_up).ok());
  EXPECT_FALSE(CheckAdvertisedUrls({{"unknown1", 1}}, {{"unknown2", 1}}, look_up).ok());
}

TEST(InitialCluster, MembersCannotShareAUrl) {
  EXPECT_TRUE(CheckDistinctUrls({{"a", {"h", 1}}, {"b", {"h", 2}}}).ok());
  EXPECT_FALSE(CheckDistinctUrls({{"a", {"h", 1}}, {"b", {"h", 1}}}).ok());
}

TEST(InitialCluster, TheDefaultMemberHasEtcdsIds) {
  const Joined identity =
      FounderIdentity({{"default", {"localhost", 2380}}}, "etcd-cluster", "default");
  EXPECT_EQ(identity.self, NodeId(0x8e9e05c52164694d));
  EXPECT_EQ(identity.cluster_id, 0xcdf818194e3a8c32);
}

}  // namespace
}  // namespace coppice::process
