#include "common/archive/targets/signature.h"

#include <gtest/gtest.h>
#include <openssl/err.h>
#include <openssl/evp.h>

#include <algorithm>
#include <utility>

namespace coppice::archive {
namespace {

// The keys, the time and the signatures are those of the examples in the S3 API reference, under
// "Signature Calculations for the Authorization Header".
class SignatureTest : public testing::Test {
 protected:
  StatusOr<std::vector<std::string>> Sign(S3Request request) const {
    return SignRequest(std::move(request), keys_, "us-east-1", absl::FromUnixSeconds(1369353600));
  }
  std::string SignatureOf(S3Request request) const {
    const std::string authorization = Sign(std::move(request)).value().back();
    return authorization.substr(authorization.rfind('=') + 1);
  }

  const std::string bucket_ = "https://examplebucket.s3.amazonaws.com";
  S3Credentials keys_{"AKIAIOSFODNN7EXAMPLE", "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY"};
};

TEST_F(SignatureTest, MatchesThePublishedExamples) {
  EXPECT_EQ(Sign({"GET", bucket_ + "/test.txt", {{"range", "bytes=0-9"}}}).value().back(),
            "authorization: AWS4-HMAC-SHA256 "
            "Credential=AKIAIOSFODNN7EXAMPLE/20130524/us-east-1/s3/aws4_request, "
            "SignedHeaders=host;range;x-amz-content-sha256;x-amz-date, "
            "Signature=f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41");
  EXPECT_EQ(SignatureOf({"PUT",
                         bucket_ + UriEncode("/test$file.text", true),
                         {{"date", "Fri, 24 May 2013 00:00:00 GMT"},
                          {"x-amz-storage-class", "REDUCED_REDUNDANCY"}},
                         "Welcome to Amazon S3."}),
            "98ad721746da40c64f1a55b78f14c238d841ea1380cd77a1b5971af0ece108bd");
  EXPECT_EQ(SignatureOf({"GET", bucket_ + "/?lifecycle"}),
            "fea454ca298b7da1c68078a5d1bdbfbbe0d65c699e0f91ac7a200a0136783543");
  for (const char* const query : {"/?max-keys=2&prefix=J", "/?prefix=J&max-keys=2"}) {
    EXPECT_EQ(SignatureOf({"GET", bucket_ + query}),
              "34b48302e7b5fa45bde8084f4b7868a86f0a534bc59db6670ed5711ef69dc6f7");
  }
}

TEST_F(SignatureTest, TellsAPlusFromASpace) {
  EXPECT_NE(SignatureOf({"GET", bucket_ + "/?t=a%2Bb"}),
            SignatureOf({"GET", bucket_ + "/?t=a%20b"}));
}

TEST_F(SignatureTest, SendsTheHostWithAnyPortButTheDefault) {
  for (const auto& [url, line] : {std::pair{"https://s3:443/b/k", "host: s3"},
                                  {"http://s3:80/b/k", "host: s3"},
                                  {"http://s3:443/b/k", "host: s3:443"},
                                  {"http://[::80]:8080/b/?a=b", "host: [::80]:8080"}}) {
    EXPECT_EQ(Sign({"GET", url}).value().front(), line);
  }
}

TEST_F(SignatureTest, KeepsTheKeysIdAndSignsTheSessionToken) {
  keys_ = {"backup@prod:1", "secret", "a/b+c=="};
  const std::vector<std::string> lines = Sign({"GET", bucket_ + "/"}).value();
  EXPECT_EQ(std::ranges::count(lines, "x-amz-security-token: a/b+c=="), 1);
  EXPECT_NE(lines.back().find("Credential=backup@prod:1/20130524/"), std::string::npos);
  EXPECT_NE(lines.back().find(";x-amz-security-token,"), std::string::npos);
}

TEST_F(SignatureTest, FailsWithoutAProviderAndLeavesNoErrorQueued) {
  EXPECT_EQ(ContentMd5("abc"), "kAFQmDzST7DWlj99KOF/cg==");
  ASSERT_EQ(EVP_set_default_properties(nullptr, "provider=absent"), 1);
  EXPECT_EQ(Sign({"GET", bucket_ + "/"}).status().code(), StatusCode::kFailedPrecondition);
  EXPECT_EQ(ContentMd5("abc"), "");
  EXPECT_EQ(ERR_peek_error(), 0U);
  ASSERT_EQ(EVP_set_default_properties(nullptr, ""), 1);
}

}  // namespace
}  // namespace coppice::archive
