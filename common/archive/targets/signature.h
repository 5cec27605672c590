#pragma once

#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "absl/time/time.h"
#include "common/archive/targets/s3_text.h"
#include "common/base/status.h"

namespace coppice::archive {

struct S3Request {
  std::string_view method;
  // "SCHEME://HOST[:PORT]/PATH[?QUERY]", whose path, names and values have passed UriEncode.
  std::string_view url;
  std::map<std::string, std::string> headers{};  // lower-case names; no repeated or outer spaces
  std::string_view body{};
};

// Signs a request with AWS's Signature Version 4, and returns all header lines to send: the
// request's own, `host`, `authorization` and those that S3 requires. FailedPrecondition if OpenSSL
// has no provider of SHA-256 or HMAC. Thread: any.
//
// libcurl's own signing is not used, because 8.14 to 8.18 sign "%2B" in a query wrongly, and 8.21
// escapes the key's ID.
StatusOr<std::vector<std::string>> SignRequest(S3Request request, const S3Credentials& keys,
                                               std::string_view region, absl::Time now);

// The value of a Content-MD5 header, or "" if OpenSSL has no MD5, as in FIPS mode. Thread: any.
std::string ContentMd5(std::string_view body);

}  // namespace coppice::archive
