#include "common/archive/targets/s3_text.h"

#include <fmt/format.h>

#include <algorithm>

#include "absl/strings/ascii.h"
#include "absl/strings/str_replace.h"
#include "absl/strings/str_split.h"
#include "absl/strings/strip.h"
#include "common/base/printable.h"

namespace coppice::archive {
namespace {

// Finds the next such element, and removes all through its end from `xml`.
bool TakeXmlElement(std::string_view& xml, std::string_view element, std::string& text) {
  const std::string open = fmt::format("<{}>", element);
  const std::size_t begin = xml.find(open);
  const std::size_t end = xml.find(fmt::format("</{}>", element), begin);
  if (end == std::string_view::npos) return false;
  text = absl::StrReplaceAll(
      ToAbsl(xml.substr(begin + open.size(), end - begin - open.size())),
      {{"&amp;", "&"}, {"&lt;", "<"}, {"&gt;", ">"}, {"&quot;", "\""}, {"&apos;", "'"}});
  xml.remove_prefix(end);
  return true;
}

}  // namespace

StatusOr<S3Credentials> ParseCredentials(std::string_view file, std::string_view profile) {
  const std::string heading = fmt::format("[{}]", profile);
  S3Credentials credentials;
  bool inside = false;
  for (absl::string_view line :
       absl::StrSplit(absl::StripPrefix(ToAbsl(file), "\xef\xbb\xbf"), '\n')) {
    line = absl::StripAsciiWhitespace(line);
    if (FromAbsl(line).starts_with('[')) inside = FromAbsl(line).starts_with(heading);
    const std::size_t equals = line.find('=');
    if (!inside || equals == absl::string_view::npos) continue;
    const std::string key =
        absl::AsciiStrToLower(absl::StripAsciiWhitespace(line.substr(0, equals)));
    const std::string_view value = FromAbsl(absl::StripAsciiWhitespace(line.substr(equals + 1)));
    if (key == "aws_access_key_id") credentials.key_id = value;
    if (key == "aws_secret_access_key") credentials.secret = value;
    if (key == "aws_session_token") credentials.session_token = value;
  }
  if (credentials.key_id.empty() || credentials.secret.empty()) {
    return MakeStatus(StatusCode::kInvalidArgument,
                      fmt::format("it needs aws_access_key_id and aws_secret_access_key below {}",
                                  Printable(heading)));
  }
  COPPICE_RETURN_IF_ERROR(CheckCredentials(credentials));
  return credentials;
}

Status CheckCredentials(const S3Credentials& credentials) {
  const std::string all = credentials.key_id + credentials.secret + credentials.session_token;
  if (!credentials.key_id.empty() && !credentials.secret.empty() &&
      std::ranges::all_of(all, absl::ascii_isgraph)) {
    return OkStatus();
  }
  return MakeStatus(StatusCode::kInvalidArgument,
                    "a credential is empty, or has a space or a character that is not printable");
}

StatusOr<S3Page> ParseListing(std::string_view xml) {
  S3Page page;
  const bool truncated = XmlElement(xml, "IsTruncated") == "true";
  if (truncated) page.next = XmlElement(xml, "NextContinuationToken");
  if (xml.find("</ListBucketResult>") == std::string_view::npos ||
      (truncated && page.next.empty())) {
    return MakeStatus(StatusCode::kUnavailable, "the response is not a ListObjectsV2 result");
  }
  for (std::string key; TakeXmlElement(xml, "Key", key);) page.keys.push_back(key);
  return page;
}

std::string XmlElement(std::string_view xml, std::string_view element) {
  std::string text;
  TakeXmlElement(xml, element, text);
  return text;
}

std::string UriEncode(std::string_view text, bool keep_slashes) {
  std::string out;
  for (const char c : text) {
    const auto byte = static_cast<unsigned char>(c);
    const bool plain = absl::ascii_isalnum(byte) || c == '-' || c == '_' || c == '.' || c == '~' ||
                       (c == '/' && keep_slashes);
    out += plain ? std::string(1, c) : fmt::format("%{:02X}", byte);
  }
  return out;
}

}  // namespace coppice::archive
