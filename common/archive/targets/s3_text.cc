#include "common/archive/targets/s3_text.h"

#include <fmt/format.h>

#include <algorithm>
#include <boost/property_tree/ptree.hpp>
#include <boost/property_tree/xml_parser.hpp>
#include <optional>
#include <sstream>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/match.h"
#include "absl/strings/str_split.h"
#include "absl/time/time.h"
#include "common/base/printable.h"

namespace coppice::archive {
namespace {

using XmlTree = boost::property_tree::ptree;

constexpr int kXmlDepthMax = 32;

// Removes a tag, from after its "<" through its ">", and returns how it changes the depth. It
// refuses whatever could hide other tags: a comment, CDATA, and a "<" or a stray quote inside.
std::optional<int> TakeXmlTag(std::string_view& xml) {
  if (xml.starts_with('!') || xml.starts_with('?')) return std::nullopt;
  const bool closes = xml.starts_with('/');
  bool has_space = false;
  char quote = 0;
  char previous = 0;
  while (!xml.empty() && xml.front() != '<') {
    const char c = xml.front();
    xml.remove_prefix(1);
    if (quote != 0) {
      if (c == quote) quote = 0;
    } else if (c == '>') {
      return closes ? -1 : static_cast<int>(previous != '/');
    } else if (c == '"' || c == '\'') {
      if (!has_space || previous != '=') break;
      quote = c;
    }
    has_space = has_space || c == ' ' || c == '\n' || c == '\t' || c == '\r';
    previous = c;
  }
  return std::nullopt;
}

// PropertyTree recurses for each level, so a deep document would overflow the stack.
bool IsShallowXml(std::string_view xml) {
  int depth = 0;
  for (std::size_t tag = xml.find('<'); tag != std::string_view::npos; tag = xml.find('<')) {
    xml.remove_prefix(tag + 1);
    const std::optional<int> change = TakeXmlTag(xml);
    depth += change.value_or(0);
    if (!change || depth < 0 || depth > kXmlDepthMax) return false;
  }
  return true;
}

// Returns an empty tree unless `xml` is a whole document.
XmlTree ParseXml(std::string_view xml) {
  // S3 may send spaces before the declaration, to keep the connection alive.
  xml.remove_prefix(std::min(xml.size(), xml.find('<')));
  if (xml.starts_with("<?xml")) xml.remove_prefix(std::min(xml.size(), xml.find('<', 1)));
  XmlTree tree;
  if (!IsShallowXml(xml)) return tree;
  std::istringstream stream{std::string(xml)};
  try {
    boost::property_tree::read_xml(stream, tree);
  } catch (const boost::property_tree::ptree_error&) {
    tree.clear();
  }
  return tree;
}

std::string_view Unquoted(std::string_view value) {
  const bool quoted = value.size() >= 2 && value.front() == value.back() &&
                      (value.front() == '"' || value.front() == '\'');
  return quoted ? value.substr(1, value.size() - 2) : value;
}

std::string XmlText(const XmlTree& tree, const std::string& path) {
  const auto child = tree.get_child_optional(path);
  return child ? std::string(absl::StripAsciiWhitespace(child->data())) : "";
}

}  // namespace

StatusOr<S3Credentials> ParseCredentials(std::string_view file, std::string_view profile) {
  const std::string heading = fmt::format("[{}]", profile);
  S3Credentials credentials;
  bool inside = false;
  for (absl::string_view line : absl::StrSplit(ToAbsl(file), absl::ByAnyChar("\r\n"))) {
    line = absl::StripAsciiWhitespace(line);
    if (FromAbsl(line).starts_with('[')) inside = FromAbsl(line).starts_with(heading);
    const std::size_t separator = line.find_first_of("=:");
    if (!inside || separator == absl::string_view::npos) continue;
    const std::string key =
        absl::AsciiStrToLower(absl::StripAsciiWhitespace(line.substr(0, separator)));
    const std::string_view value =
        Unquoted(FromAbsl(absl::StripAsciiWhitespace(line.substr(separator + 1))));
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
  const XmlTree tree = ParseXml(xml);
  const auto result = tree.get_child_optional("ListBucketResult");
  S3Page page;
  const bool truncated =
      absl::EqualsIgnoreCase(XmlText(tree, "ListBucketResult.IsTruncated"), "true");
  if (truncated) page.next = XmlText(*result, "NextContinuationToken");
  if (!result || (truncated && page.next.empty())) {
    return MakeStatus(StatusCode::kUnavailable,
                      "the response is not a ListObjectsV2 result; check --archive-endpoint");
  }
  for (const auto& [element, child] : *result) {
    if (element == "Contents") page.keys.push_back(XmlText(child, "Key"));
    if (element == "CommonPrefixes") {
      for (const auto& prefix : child) page.folders.push_back(prefix.second.data());
    }
  }
  return page;
}

S3Error ParseError(std::string_view xml) {
  if (xml.find("<Error") == std::string_view::npos) return {};
  const XmlTree tree = ParseXml(xml);
  const std::string error = tree.count("ErrorResponse") > 0 ? "ErrorResponse.Error." : "Error.";
  return {XmlText(tree, error + "Code"), XmlText(tree, error + "Message")};
}

StatusOr<S3Session> ParseSession(std::string_view xml) {
  const XmlTree tree = ParseXml(xml);
  const auto field = [&tree](const std::string& name) {
    return XmlText(
        tree,
        "AssumeRoleWithWebIdentityResponse.AssumeRoleWithWebIdentityResult.Credentials." + name);
  };
  S3Credentials keys{field("AccessKeyId"), field("SecretAccessKey"), field("SessionToken")};
  absl::Time expires;
  if (!CheckCredentials(keys).ok() ||
      !absl::ParseTime(absl::RFC3339_full, field("Expiration"), &expires, nullptr)) {
    return MakeStatus(StatusCode::kUnavailable,
                      "the response has no credentials; check AWS_ENDPOINT_URL_STS");
  }
  return S3Session{std::move(keys), absl::ToUnixMicros(expires)};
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
