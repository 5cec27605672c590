#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "common/base/status.h"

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
  std::string next;  // the continuation token; empty on the last page
};
StatusOr<S3Page> ParseListing(std::string_view xml);

// Returns the text of the first such element, or "".
std::string XmlElement(std::string_view xml, std::string_view element);
// Percent-encodes as Signature Version 4 requires.
std::string UriEncode(std::string_view text, bool keep_slashes);

}  // namespace coppice::archive
