#include <gtest/gtest.h>

#include <cstdlib>

#include "common/archive/targets/directory.h"
#include "common/archive/targets/location.h"
#include "common/archive/targets/s3_text.h"
#include "common/io/testing/memory_disk.h"

namespace coppice::archive {
namespace {

TEST(DirectoryTarget, DoesNotCreateItsRoot) {
  io::MemoryDisk disk;
  DirectoryTarget target(disk, "unmounted");
  const Name name{Kind::kSegment, ChainName("l1", 1)};
  EXPECT_EQ(MessageOf(target.Put(name, "x")), "the directory unmounted/ does not exist");
  ASSERT_TRUE(disk.CreateDirectories("unmounted").ok());
  EXPECT_TRUE(target.Put(name, "x").ok());
  Rng rng(1);
  disk.Crash(rng);
  EXPECT_EQ(*target.Get(name), "x");
}

TEST(DirectoryTarget, ListsInTheOrderOfWholeNames) {
  io::MemoryDisk disk;
  ASSERT_TRUE(disk.CreateDirectories("a").ok());
  DirectoryTarget target(disk, "a");
  std::vector<Name> names;
  for (const char* const learner : {"l-1", "l", "l1"}) {
    names.push_back({Kind::kBase, ChainName(learner, 1)});
    ASSERT_TRUE(target.Put(names.back(), "x").ok());
  }
  std::vector<Name> listed;
  const auto add = [&listed](const Name& name) { return listed.emplace_back(name) == name; };
  ASSERT_TRUE(target.List("base/", names[0].ToString(), add).ok());
  EXPECT_EQ(listed, std::vector(names.begin() + 1, names.end()));
}

TEST(S3Text, ReadsOneProfileOfACredentialsFile) {
  const std::string file =
      "\xef\xbb\xbf[a]\r\nAWS_ACCESS_KEY_ID = id\r\n# aws_session_token = no\r\n"
      "aws_secret_access_key=s/=+\r\n[b]\naws_access_key_id=other\naws_session_token=t\n";
  const S3Credentials keys = *ParseCredentials(file, "a");
  EXPECT_EQ(keys.key_id + "," + keys.secret + "," + keys.session_token, "id,s/=+,");
  EXPECT_EQ(MessageOf(ParseCredentials(file, "b").status()),
            "it needs aws_access_key_id and aws_secret_access_key below [b]");
  EXPECT_FALSE(CheckCredentials({"id", "s", "a\r\nHost: x"}).ok());
}

TEST(S3Text, TakesNoOtherPageForAnEmptyListing) {
  const std::string start = "<ListBucketResult><Contents><Key>a&amp;b</Key></Contents>";
  EXPECT_EQ(ParseListing(start + "</ListBucketResult>")->keys, std::vector<std::string>{"a&b"});
  EXPECT_FALSE(ParseListing(start).ok());
  EXPECT_FALSE(ParseListing("<html>Please log in</html>").ok());
  EXPECT_FALSE(ParseListing(start + "<IsTruncated>true</IsTruncated></ListBucketResult>").ok());
}

TEST(ArchiveLocation, BuildsTheBucketsUrl) {
  setenv("AWS_ACCESS_KEY_ID", "id", 1);
  setenv("AWS_SECRET_ACCESS_KEY", "secret", 1);
  const auto resolved = [](const TargetFlags& flags) {
    const StatusOr<Location> location = Location::Resolve(flags);
    return location.ok() ? location->ToString() : "refused";
  };
  EXPECT_EQ(resolved({"s3://b/p/q/", "", "r"}), "https://b.s3.r.amazonaws.com/p/q/");
  EXPECT_EQ(resolved({"s3://b.c", "", "r"}), "https://s3.r.amazonaws.com/b.c/");
  EXPECT_EQ(resolved({"s3://b/p", "http://[::1]:9/"}), "http://[::1]:9/b/p/");
  EXPECT_EQ(resolved({"file:///a/b/"}), "/a/b");
  for (const char* const url : {"", "gs://b", "s3://", "s3://b/../c", "s3://b//c", "s3://u:p@b",
                                "s3://b/a b", "file://host/a"}) {
    EXPECT_EQ(resolved({url}), "refused") << url;
  }
  EXPECT_EQ(resolved({"s3://b", "host:9000"}), "refused");
  EXPECT_EQ(resolved({"s3://b", "", "r.example.com/"}), "refused");
}

}  // namespace
}  // namespace coppice::archive
