#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "common/base/status.h"
#include "common/base/time.h"

// The texts that an S3 client reads and writes. Pure.
namespace coppice::archive {

struct S3Credentials {
  std::string key_id;
  std::string secret;
  std::string session_token{};  // may be empty
};
// Reads one profile of a credentials file in AWS's INI format. No error shows the file's contents.
StatusOr<S3Credentials> ParseCredentials(std::string_view file, std::string_view profile);
// Fails if a value is missing, or could not be sent in an HTTP header.
Status CheckCredentials(const S3Credentials& credentials);

// One response of ListObjectsV2.
struct S3Page {
  std::vector<std::string> keys;
  std::vector<std::string> folders;  // the common prefixes
  std::string next;                  // the continuation token; empty on the last page
};
StatusOr<S3Page> ParseListing(std::string_view xml);

// The error document of S3 or STS. The code is empty if `xml` is no such document.
struct S3Error {
  std::string code{};
  std::string message{};
};
S3Error ParseError(std::string_view xml);

// The response of STS's AssumeRoleWithWebIdentity.
struct S3Session {
  S3Credentials credentials;
  Micros expires = 0;  // since 1970
};
StatusOr<S3Session> ParseSession(std::string_view xml);

// Percent-encodes as Signature Version 4 requires.
std::string UriEncode(std::string_view text, bool keep_slashes);

}  // namespace coppice::archive
