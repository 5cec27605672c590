#include "common/archive/targets/signature.h"

#include <fmt/format.h>
#include <openssl/err.h>
#include <openssl/evp.h>

#include <algorithm>
#include <array>
#include <utility>

#include "absl/strings/escaping.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_split.h"

namespace coppice::archive {
namespace {

// It empties the thread's error queue, which libcurl's next TLS call would take for its own.
Status MissingAlgorithm(std::string_view algorithm) {
  ERR_clear_error();
  return MakeStatus(StatusCode::kFailedPrecondition,
                    fmt::format("OpenSSL cannot compute {}, which requests to S3 need; check the "
                                "providers and default_properties in openssl.cnf or OPENSSL_CONF",
                                algorithm));
}

StatusOr<std::string> DigestOf(std::string_view text, const char* algorithm) {
  std::array<unsigned char, EVP_MAX_MD_SIZE> hash{};
  std::size_t size = 0;
  if (EVP_Q_digest(nullptr, algorithm, nullptr, text.data(), text.size(), hash.data(), &size) !=
      1) {
    return MissingAlgorithm(algorithm);
  }
  return std::string(hash.begin(), hash.begin() + size);
}

StatusOr<std::string> HmacOf(std::string_view key, std::string_view text) {
  std::array<unsigned char, EVP_MAX_MD_SIZE> mac{};
  std::size_t size = 0;
  if (EVP_Q_mac(nullptr, "HMAC", nullptr, "SHA256", nullptr, key.data(), key.size(),
                reinterpret_cast<const unsigned char*>(text.data()), text.size(), mac.data(),
                mac.size(), &size) == nullptr) {
    return MissingAlgorithm("HMAC-SHA256");
  }
  return std::string(mac.begin(), mac.begin() + size);
}

// A proxy may drop a default port from the header, which would break the signature.
std::string_view HostHeaderOf(std::string_view url) {
  const std::string_view default_port = url.starts_with("https:") ? ":443" : ":80";
  url = url.substr(url.find("//") + 2);
  std::string_view host = url.substr(0, url.find('/'));
  if (host.ends_with(default_port)) host.remove_suffix(default_port.size());
  return host;
}

// Returns the path and the sorted query, as two lines.
std::string CanonicalTarget(std::string_view url) {
  using Pair = std::pair<std::string, std::string>;
  const Pair target = absl::StrSplit(ToAbsl(url.substr(url.find('/', url.find("//") + 2))), '?');
  std::vector<Pair> query;
  for (const absl::string_view parameter : absl::StrSplit(target.second, '&', absl::SkipEmpty())) {
    const Pair pair = absl::StrSplit(parameter, '=');
    query.push_back(pair);
  }
  std::ranges::sort(query);
  return target.first + "\n" + absl::StrJoin(query, "&", absl::PairFormatter("="));
}

}  // namespace

StatusOr<std::vector<std::string>> SignRequest(S3Request request, const S3Credentials& keys,
                                               std::string_view region, absl::Time now) {
  const std::string time = absl::FormatTime("%Y%m%dT%H%M%SZ", now, absl::UTCTimeZone());
  const std::string scope = fmt::format("{}/{}/s3/aws4_request", time.substr(0, 8), region);
  COPPICE_ASSIGN_OR_RETURN(const std::string body_hash, DigestOf(request.body, "SHA256"));
  request.headers["host"] = HostHeaderOf(request.url);
  request.headers["x-amz-content-sha256"] = absl::BytesToHexString(body_hash);
  request.headers["x-amz-date"] = time;
  if (!keys.session_token.empty()) request.headers["x-amz-security-token"] = keys.session_token;

  std::string canonical = fmt::format("{}\n{}\n", request.method, CanonicalTarget(request.url));
  std::string names;
  std::vector<std::string> lines;
  for (const auto& [name, value] : request.headers) {
    canonical += fmt::format("{}:{}\n", name, value);
    names += (names.empty() ? "" : ";") + name;
    lines.push_back(fmt::format("{}: {}", name, value));
  }
  canonical += fmt::format("\n{}\n{}", names, absl::BytesToHexString(body_hash));
  COPPICE_ASSIGN_OR_RETURN(const std::string hash, DigestOf(canonical, "SHA256"));

  // Each HMAC is the key of the next: over the parts of the scope, and then over the text to sign.
  std::vector<std::string> texts = absl::StrSplit(scope, '/');
  texts.push_back(
      fmt::format("AWS4-HMAC-SHA256\n{}\n{}\n{}", time, scope, absl::BytesToHexString(hash)));
  std::string mac = "AWS4" + keys.secret;
  for (const std::string& text : texts) {
    COPPICE_ASSIGN_OR_RETURN(mac, HmacOf(mac, text));
  }
  lines.push_back(fmt::format(
      "authorization: AWS4-HMAC-SHA256 Credential={}/{}, SignedHeaders={}, Signature={}",
      keys.key_id, scope, names, absl::BytesToHexString(mac)));
  return lines;
}

std::string ContentMd5(std::string_view body) {
  return absl::Base64Escape(DigestOf(body, "MD5").value_or(""));
}

}  // namespace coppice::archive
