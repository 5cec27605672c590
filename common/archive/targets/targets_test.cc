#include <gtest/gtest.h>
#include <unistd.h>

#include <algorithm>
#include <cstdio>
#include <cstdlib>
#include <fstream>
#include <map>
#include <set>

#include "common/archive/targets/directory.h"
#include "common/archive/targets/location.h"
#include "common/archive/targets/s3_reply.h"
#include "common/archive/targets/s3_text.h"
#include "common/archive/targets/session_cache.h"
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

TEST(DirectoryTarget, AMissingRootProvesNoAbsence) {
  io::MemoryDisk disk;
  DirectoryTarget target(disk, "unmounted");
  const Name name{Kind::kSegment, ChainName("l1", 1)};
  EXPECT_EQ(target.Get(name).status().code(), StatusCode::kUnavailable);
  EXPECT_EQ(target.Delete(name).code(), StatusCode::kUnavailable);
  ASSERT_TRUE(disk.CreateDirectories("unmounted").ok());
  EXPECT_EQ(target.Get(name).status().code(), StatusCode::kNotFound);
  EXPECT_TRUE(target.Delete(name).ok());
}

// ScannedLog is one chain's log, whose folder shows the segments that a test chooses for each scan.
struct ScannedLog {
  static Name Segment(std::uint64_t last) {
    return {Kind::kSegment, ChainName("l1", 1), Index(last), 0, last};
  }

  std::vector<std::uint64_t> List(std::uint64_t after, std::size_t count_max) {
    const auto scan = [this](const std::string&, const DirectoryOptions::Each& each) {
      each("zz-stray");
      for (const std::uint64_t last : shown[std::min(scans, shown.size() - 1)]) {
        each(Segment(last).ToString().substr(folder.size()));
      }
      ++scans;
      return OkStatus();
    };
    io::MemoryDisk disk;
    EXPECT_TRUE(disk.CreateDirectories("a").ok());
    DirectoryTarget target(disk, "a", {.scan = scan, .first_batch = 2});
    std::vector<std::uint64_t> listed;
    scans = 0;
    const auto add = [&](const Name& name) {
      listed.push_back(name.number);
      return listed.size() < count_max;
    };
    EXPECT_TRUE(target.List(folder, Segment(after).ToString(), add).ok());
    return listed;
  }

  std::vector<std::vector<std::uint64_t>> shown;
  std::size_t scans = 0;
  std::string folder = FolderOf(Kind::kSegment, ChainName("l1", 1));
};

TEST(DirectoryTarget, ListsInGrowingBatches) {
  ScannedLog log{{{}}};
  for (std::uint64_t i = 0; i < 100; ++i) log.shown[0].push_back((i * 37 % 100) + 1);
  std::vector<std::uint64_t> sorted = log.shown[0];
  std::ranges::sort(sorted);
  EXPECT_EQ(log.List(0, 1000), sorted);
  EXPECT_EQ(log.scans, 6U);
  EXPECT_EQ(log.List(50, 2), (std::vector<std::uint64_t>{51, 52}));
  EXPECT_EQ(log.scans, 2U);
  EXPECT_EQ(log.List(98, 1000), (std::vector<std::uint64_t>{99, 100}));
}

TEST(DirectoryTarget, SegmentsThatAppearDuringAScanLeaveNoHole) {
  ScannedLog log{{{1}, {3, 1}}};
  EXPECT_EQ(log.List(0, 1000), std::vector<std::uint64_t>{1});
  log.shown = {{3, 1}, {3, 1, 2}};
  EXPECT_EQ(log.List(0, 1000), (std::vector<std::uint64_t>{1, 2, 3}));
}

TEST(S3Text, ReadsOneProfileOfACredentialsFile) {
  const std::string file =
      "[a]\r\nAWS_ACCESS_KEY_ID = id\r\n# aws_session_token = no\r\n"
      "aws_secret_access_key=s/=+\r\n[b]\naws_access_key_id=other\naws_session_token=t\n";
  const S3Credentials keys = *ParseCredentials(file, "a");
  EXPECT_EQ(keys.key_id + "," + keys.secret + "," + keys.session_token, "id,s/=+,");
  EXPECT_EQ(MessageOf(ParseCredentials(file, "b").status()),
            "it needs aws_access_key_id and aws_secret_access_key below [b]");
  EXPECT_FALSE(CheckCredentials({"id", "s", "a\r\nHost: x"}).ok());
}

TEST(Location, ABomIsNoPartOfACredentialOrAToken) {
  const std::string path = ::testing::TempDir() + "credentials-" + std::to_string(getpid());
  std::ofstream(path) << "\ufeff[a]\r\naws_access_key_id=id\r\naws_secret_access_key=s\r\n";
  Location location;
  location.credentials_file = path;
  location.profile = "a";
  EXPECT_EQ(location.CurrentCredentials().value_or(S3Credentials()).key_id, "id");
  std::ofstream(path) << "\ufefftoken\r\n";
  WebIdentity identity;
  identity.token_file = path;
  EXPECT_EQ(identity.CurrentToken().value_or(""), "token");
  std::remove(path.c_str());
}

TEST(S3Text, TheFirstColonOrEqualsSignEndsAKey) {
  const S3Credentials keys =
      *ParseCredentials("[a]\naws_access_key_id = t:u\naws_secret_access_key: s=\n", "a");
  EXPECT_EQ(keys.key_id + "," + keys.secret, "t:u,s=");
}

TEST(S3Text, ReadsQuotedCredentialsAndAnyLineEnds) {
  const S3Credentials keys =
      *ParseCredentials("[a]\raws_access_key_id = \"id\"\raws_secret_access_key = s'", "a");
  EXPECT_EQ(keys.key_id + "," + keys.secret, "id,s'");
}

TEST(S3Text, ReadsAListingHoweverItIsSpelled) {
  const S3Page page = *ParseListing(
      " <?xml version='1.0'?>\n<ListBucketResult xmlns='http://a/b'>\n <Prefix/>\n"
      " <IsTruncated> true </IsTruncated><NextContinuationToken>a&#43;&#x3d;"
      "</NextContinuationToken><Contents xmlns=\"\"><Owner><Key>no</Key></Owner><Key>k</Key>"
      "</Contents><CommonPrefixes><Prefix>f/</Prefix></CommonPrefixes></ListBucketResult>");
  EXPECT_EQ(page.keys, std::vector<std::string>{"k"});
  EXPECT_EQ(page.folders, std::vector<std::string>{"f/"});
  EXPECT_EQ(page.next, "a+=");
}

TEST(S3Text, RefusesDeepDocuments) {
  for (const char* const level :
       {"<a>", "<a b='/>'>", "<a b='></a>'>", "<a><!-- ></a> -->", "<a=' b='></a>'>"}) {
    std::string xml = "<ListBucketResult>";
    for (int i = 0; i < 200'000; ++i) xml += level;
    EXPECT_FALSE(ParseListing(xml).ok()) << level;
  }
}

std::string ErrorXml(const std::string& code) {
  return "<?xml version=\"1.0\"?>\n<Error><Code>" + code + "</Code><Message>M.</Message></Error>\n";
}

std::string VerdictOf(S3Call call, const HttpReply& reply) {
  const S3Verdict verdict = ClassifyReply(call, reply);
  const std::map<StatusCode, std::string> words = {{StatusCode::kOk, "done"},
                                                   {StatusCode::kNotFound, "missing"},
                                                   {StatusCode::kUnavailable, "retry"},
                                                   {StatusCode::kFailedPrecondition, "lasting"}};
  return words.at(verdict.status.code()) + (verdict.may_be_missing ? ", list" : "") +
         (verdict.keys_expired ? ", renew" : "");
}

TEST(S3Reply, OnlyAResultCountsAsSuccess) {
  const std::string page = "<html><body>Please log in</body></html>";
  EXPECT_EQ(VerdictOf(S3Call::kPut, {200}), "done");
  EXPECT_EQ(VerdictOf(S3Call::kPut, {200, "<PutObjectResult/>", true}), "done");
  EXPECT_EQ(VerdictOf(S3Call::kPut, {200, page}), "retry");
  EXPECT_EQ(VerdictOf(S3Call::kPut, {200, "<Error><Code>Inter"}), "retry");
  EXPECT_EQ(VerdictOf(S3Call::kPut, {200, "  " + ErrorXml("InternalError"), true}), "retry");
  EXPECT_EQ(VerdictOf(S3Call::kPut, {200, ErrorXml("AccessDenied")}), "lasting");
  EXPECT_EQ(VerdictOf(S3Call::kDelete, {204}), "done");
  EXPECT_EQ(VerdictOf(S3Call::kGet, {200, "CopArch" + ErrorXml("NoSuchKey")}), "done");
  EXPECT_EQ(VerdictOf(S3Call::kGet, {200, ErrorXml("SlowDown")}), "retry");
  EXPECT_EQ(VerdictOf(S3Call::kGet, {200, page, true}), "retry");
}

TEST(S3Reply, OnlyNoSuchKeyProvesAbsence) {
  const HttpReply no_key{404, ErrorXml("NoSuchKey")};
  EXPECT_EQ(VerdictOf(S3Call::kGet, no_key), "missing");
  EXPECT_EQ(VerdictOf(S3Call::kDelete, no_key), "done");
  EXPECT_EQ(VerdictOf(S3Call::kPut, no_key), "lasting");
  EXPECT_EQ(VerdictOf(S3Call::kList, no_key), "lasting");
  EXPECT_EQ(VerdictOf(S3Call::kGet, {404, "404 page not found"}), "retry, list");
  EXPECT_EQ(VerdictOf(S3Call::kDelete, {404}), "retry");
  EXPECT_EQ(VerdictOf(S3Call::kGet, {403, ErrorXml("AccessDenied")}), "lasting, list");
  EXPECT_EQ(VerdictOf(S3Call::kGet, {404, ErrorXml("NoSuchBucket")}), "lasting");
  EXPECT_EQ(VerdictOf(S3Call::kDelete, {404, ErrorXml("NoSuchBucket")}), "lasting");
}

TEST(S3Reply, ErrorsPassOrLast) {
  for (const HttpReply& reply : std::vector<HttpReply>{{500},
                                                       {503, ErrorXml("SlowDown")},
                                                       {429},
                                                       {408},
                                                       {400, ErrorXml("RequestTimeout")},
                                                       {400, ErrorXml("BadDigest")},
                                                       {409, ErrorXml("OperationAborted")}}) {
    EXPECT_EQ(VerdictOf(S3Call::kPut, reply), "retry") << reply.status << reply.body;
  }
  for (const HttpReply& reply : std::vector<HttpReply>{{301},
                                                       {413},
                                                       {501},
                                                       {400, ErrorXml("Unheard")},
                                                       {403, ErrorXml("RequestTimeTooSkewed")},
                                                       {507, ErrorXml("XMinioStorageFull")}}) {
    EXPECT_EQ(VerdictOf(S3Call::kPut, reply), "lasting") << reply.status << reply.body;
  }
  EXPECT_EQ(VerdictOf(S3Call::kPut, {400, ErrorXml("ExpiredToken")}), "lasting, renew");
  EXPECT_EQ(VerdictOf(S3Call::kAssumeRole, {400,
                                            "<ErrorResponse><Error><Code>IDPCommunicationError"
                                            "</Code></Error></ErrorResponse>"}),
            "retry");
  EXPECT_EQ(MessageOf(ClassifyReply(S3Call::kGet, {403, ErrorXml("InvalidObjectState")}).status),
            "HTTP status 403 InvalidObjectState M; restore the object from Glacier or its archive "
            "tier");
}

TEST(SessionCache, RenewsAtHalfLifeAndKeepsCredentialsUntilTheyAreRefused) {
  SessionCache cache;
  EXPECT_TRUE(cache.BeginRenewal(0));
  EXPECT_TRUE(cache.BeginRenewal(1));
  cache.Renewed(0, {{"first", "s"}, 3600 * kSecond});
  EXPECT_FALSE(cache.BeginRenewal(1799 * kSecond));
  EXPECT_TRUE(cache.BeginRenewal(1800 * kSecond));
  EXPECT_FALSE(cache.BeginRenewal(1859 * kSecond));
  EXPECT_TRUE(cache.BeginRenewal(9000 * kSecond));
  cache.Refused({"earlier", "s"});
  EXPECT_TRUE(cache.credentials());
  cache.Refused({"first", "s"});
  EXPECT_FALSE(cache.credentials());
  EXPECT_TRUE(cache.BeginRenewal(9000 * kSecond));
  cache.Renewed(9000 * kSecond, {{"by a clock that is ahead", "s"}, 3600 * kSecond});
  EXPECT_FALSE(cache.BeginRenewal(9001 * kSecond));
}

TEST(S3Text, TakesNoOtherPageForAnEmptyListing) {
  const std::string start = "<ListBucketResult><Contents><Key>a&amp;b</Key></Contents>";
  EXPECT_EQ(ParseListing(start + "</ListBucketResult>")->keys, std::vector<std::string>{"a&b"});
  EXPECT_FALSE(ParseListing(start).ok());
  EXPECT_FALSE(ParseListing("<html>Please log in</html>").ok());
  EXPECT_FALSE(ParseListing(start + "<IsTruncated>true</IsTruncated></ListBucketResult>").ok());
}

// ArchiveLocation starts with only AWS's variables for a key. Resolving contacts nothing.
class ArchiveLocation : public testing::Test {
 protected:
  void SetUp() override {
    std::set<std::string> names;
    for (char** each = environ; *each != nullptr; ++each) {
      const std::string line = *each;
      if (line.starts_with("AWS_")) names.insert(line.substr(0, line.find('=')));
    }
    for (const std::string& name : names) unsetenv(name.c_str());
    setenv("AWS_ACCESS_KEY_ID", "id", 1);
    setenv("AWS_SECRET_ACCESS_KEY", "secret", 1);
  }

  static std::string Resolved(const TargetFlags& flags) {
    const StatusOr<Location> location = Location::Resolve(flags);
    return location.ok() ? location->ToString() : "refused";
  }

  static std::string Refusal(const TargetFlags& flags) {
    return std::string(MessageOf(Location::Resolve(flags).status()));
  }
};

TEST_F(ArchiveLocation, TakesTheEndpointFromTheFlagOrTheVariables) {
  setenv("AWS_ENDPOINT_URL", "http://any/", 1);
  EXPECT_EQ(Resolved({"s3://b"}), "http://any/b/");
  setenv("AWS_ENDPOINT_URL_S3", "http://s3", 1);
  EXPECT_EQ(Resolved({"s3://b"}), "http://s3/b/");
  setenv("AWS_ENDPOINT_URL_S3", "s3:9000", 1);
  EXPECT_TRUE(Refusal({"s3://b"}).starts_with("AWS_ENDPOINT_URL_S3 must be"));
  EXPECT_EQ(Resolved({"s3://b", "http://flag"}), "http://flag/b/");
  setenv("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS", "True", 1);
  EXPECT_EQ(Resolved({"s3://b"}), "https://b.s3.us-east-1.amazonaws.com/");
}

TEST_F(ArchiveLocation, NotesAHostThatBeginsWithTheBucket) {
  EXPECT_EQ(Location::Resolve({"s3://b", "https://B.host/"})->host_url, "https://B.host");
  EXPECT_EQ(Location::Resolve({"s3://b", "https://bb.host"})->host_url, "");
}

TEST_F(ArchiveLocation, TrustsOnlyAGivenBundle) {
  EXPECT_FALSE(Location::Resolve({"s3://b"})->trust.exclusive);
  setenv("AWS_CA_BUNDLE", "/dev/null/none", 1);
  EXPECT_TRUE(Refusal({"s3://b"}).starts_with("AWS_CA_BUNDLE: cannot read"));
  EXPECT_TRUE(Location::Resolve({.url = "s3://b", .cacert = "/dev/null"})->trust.exclusive);
}

TEST_F(ArchiveLocation, UsesAWebIdentityLast) {
  setenv("AWS_WEB_IDENTITY_TOKEN_FILE", "/proc/self/comm", 1);  // any file with some text
  EXPECT_EQ(Location::Resolve({"s3://b"})->web_identity.token_file, "");
  unsetenv("AWS_ACCESS_KEY_ID");
  EXPECT_EQ(Refusal({"s3://b"}), "AWS_WEB_IDENTITY_TOKEN_FILE needs AWS_ROLE_ARN");
  setenv("AWS_ROLE_ARN", "role", 1);
  const TargetFlags flags{.url = "s3://b", .region = "cn-north-1", .cacert = "/dev/null"};
  const WebIdentity of_aws = Location::Resolve(flags)->web_identity;
  EXPECT_EQ(of_aws.sts_url, "https://sts.cn-north-1.amazonaws.com.cn");
  EXPECT_FALSE(of_aws.trust.exclusive);
  setenv("AWS_ENDPOINT_URL", "https://own", 1);
  const WebIdentity own = Location::Resolve(flags)->web_identity;
  EXPECT_EQ(own.sts_url, "https://own");
  EXPECT_EQ(own.trust.bundle, "/dev/null");
}

TEST_F(ArchiveLocation, BuildsTheBucketsUrl) {
  EXPECT_EQ(Resolved({"s3://b", "", "cn-north-1"}), "https://b.s3.cn-north-1.amazonaws.com.cn/");
  EXPECT_EQ(Resolved({"s3://b/p/q/", "", "r"}), "https://b.s3.r.amazonaws.com/p/q/");
  EXPECT_EQ(Resolved({"s3://b.c", "", "r"}), "https://s3.r.amazonaws.com/b.c/");
  EXPECT_EQ(Resolved({"s3://b/p", "http://[::1]:9/"}), "http://[::1]:9/b/p/");
  EXPECT_EQ(Resolved({"file:///a/b/"}), "/a/b");
  for (const char* const url : {"", "gs://b", "s3://", "s3://b/../c", "s3://b//c", "s3://u:p@b",
                                "s3://b/a b", "file://host/a"}) {
    EXPECT_EQ(Resolved({url}), "refused") << url;
  }
  EXPECT_EQ(Resolved({"s3://b", "host:9000"}), "refused");
  EXPECT_EQ(Resolved({"s3://b", "", "r.example.com/"}), "refused");
}

}  // namespace
}  // namespace coppice::archive
