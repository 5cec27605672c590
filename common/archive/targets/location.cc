#include "common/archive/targets/location.h"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cstdlib>
#include <initializer_list>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/match.h"
#include "common/base/printable.h"
#include "common/io/settings_file.h"

namespace coppice::archive {
namespace {

Status BadLocation(std::string_view message) {
  return MakeStatus(StatusCode::kInvalidArgument, message);
}

// Returns the first of `given` and the variables that is not empty.
std::string FirstSet(std::string given, std::initializer_list<const char*> variables,
                     const char* otherwise = "") {
  for (const char* const variable : variables) {
    if (const char* const value = std::getenv(variable); given.empty() && value != nullptr) {
      given = value;
    }
  }
  return given.empty() ? otherwise : given;
}

bool IsAlnumOr(std::string_view text, std::string_view others) {
  return !text.empty() && std::ranges::all_of(text, [others](char c) {
    return absl::ascii_isalnum(static_cast<unsigned char>(c)) ||
           others.find(c) != std::string_view::npos;
  });
}

std::string_view WithoutFinalSlashes(std::string_view text) {
  while (text.size() > 1 && text.ends_with('/')) text.remove_suffix(1);
  return text;
}

// The partitions of AWS's SDKs, by how their regions begin.
std::string_view AwsDomain(std::string_view region) {
  constexpr std::array<std::pair<std::string_view, std::string_view>, 6> kDomains = {{
      {"cn-", "amazonaws.com.cn"},
      {"eusc-", "amazonaws.eu"},
      {"us-iso-", "c2s.ic.gov"},
      {"us-isob-", "sc2s.sgov.gov"},
      {"us-isof-", "csp.hci.ic.gov"},
      {"eu-isoe-", "cloud.adc-e.uk"},
  }};
  for (const auto& [start, domain] : kDomains) {
    if (region.starts_with(start)) return domain;
  }
  return "amazonaws.com";
}

// Returns the flag's URL, or that of the service's variable or the general one, or "" for AWS's.
StatusOr<std::string> ChooseEndpoint(std::string url, const char* service_variable) {
  const char* source = "--archive-endpoint";
  if (!absl::EqualsIgnoreCase(FirstSet("", {"AWS_IGNORE_CONFIGURED_ENDPOINT_URLS"}), "true")) {
    for (const char* const variable : {service_variable, "AWS_ENDPOINT_URL"}) {
      if (url.empty()) source = variable;
      url = FirstSet(url, {variable});
    }
  }
  const std::string_view endpoint = WithoutFinalSlashes(url);
  if (url.empty() || ((endpoint.starts_with("http://") || endpoint.starts_with("https://")) &&
                      IsAlnumOr(endpoint.substr(endpoint.find("//") + 2), "-._:[]"))) {
    return std::string(endpoint);
  }
  return BadLocation(fmt::format("{} must be http://HOST[:PORT] or https://HOST[:PORT]", source));
}

Status ResolveBucketUrl(const TargetFlags& flags, std::string_view bucket, Location& location) {
  COPPICE_ASSIGN_OR_RETURN(const std::string endpoint,
                           ChooseEndpoint(flags.endpoint, "AWS_ENDPOINT_URL_S3"));
  if (endpoint.empty()) {
    const std::string host = fmt::format("s3.{}.{}", location.region, AwsDomain(location.region));
    // AWS's wildcard certificate does not cover a bucket with a dot.
    location.bucket_url = bucket.find('.') == std::string_view::npos
                              ? fmt::format("https://{}.{}", bucket, host)
                              : fmt::format("https://{}/{}", host, bucket);
    return OkStatus();
  }
  location.bucket_url = fmt::format("{}/{}", endpoint, bucket);
  if (absl::StartsWithIgnoreCase(endpoint.substr(endpoint.find("//") + 2),
                                 fmt::format("{}.", bucket))) {
    location.host_url = endpoint;
  }
  return OkStatus();
}

// A portable package's libcurl knows only the path of the system that built it.
std::string SystemCaBundle() {
  for (const char* const path : {"/etc/ssl/certs/ca-certificates.crt",
                                 "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/ca-bundle.pem"}) {
    if (access(path, R_OK) == 0) return path;
  }
  return {};
}

StatusOr<Trust> ChooseTrust(const std::string& flag) {
  const std::string bundle = FirstSet(flag, {"AWS_CA_BUNDLE"});
  if (bundle.empty()) return Trust{SystemCaBundle()};
  const Status readable = io::ReadSettingsFile(bundle).status();
  if (!readable.ok())
    return Annotate(readable, flag.empty() ? "AWS_CA_BUNDLE" : "--archive-cacert");
  return Trust{bundle, /*exclusive=*/true};
}

Status ResolveWebIdentity(const TargetFlags& flags, Location& location) {
  WebIdentity& identity = location.web_identity;
  identity.role_arn = FirstSet("", {"AWS_ROLE_ARN"});
  if (identity.role_arn.empty()) {
    return BadLocation("AWS_WEB_IDENTITY_TOKEN_FILE needs AWS_ROLE_ARN");
  }
  identity.session_name = FirstSet("", {"AWS_ROLE_SESSION_NAME"}, "coppice");
  COPPICE_ASSIGN_OR_RETURN(identity.sts_url, ChooseEndpoint("", "AWS_ENDPOINT_URL_STS"));
  // The private CA of an S3 endpoint has not signed the certificate of AWS's STS.
  COPPICE_ASSIGN_OR_RETURN(identity.trust,
                           ChooseTrust(identity.sts_url.empty() ? "" : flags.cacert));
  if (identity.sts_url.empty()) {
    identity.sts_url =
        fmt::format("https://sts.{}.{}", location.region, AwsDomain(location.region));
  }
  return identity.CurrentToken().status();
}

Status ResolveCredentials(const TargetFlags& flags, Location& location) {
  location.profile = FirstSet("", {"AWS_PROFILE"}, "default");
  location.credentials = {FirstSet("", {"AWS_ACCESS_KEY_ID"}),
                          FirstSet("", {"AWS_SECRET_ACCESS_KEY"}),
                          FirstSet("", {"AWS_SESSION_TOKEN"})};
  location.credentials_file =
      location.credentials.key_id.empty()
          ? FirstSet(flags.credentials_file, {"AWS_SHARED_CREDENTIALS_FILE"})
          : flags.credentials_file;
  if (!location.credentials_file.empty()) return location.CurrentCredentials().status();
  if (!location.credentials.key_id.empty()) {
    const Status checked = CheckCredentials(location.credentials);
    return checked.ok() ? checked : Annotate(checked, "AWS's environment variables");
  }
  location.web_identity.token_file = FirstSet("", {"AWS_WEB_IDENTITY_TOKEN_FILE"});
  if (!location.web_identity.token_file.empty()) return ResolveWebIdentity(flags, location);
  return BadLocation(
      "an archive in S3 needs credentials: give --archive-credentials-file, or set "
      "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_WEB_IDENTITY_TOKEN_FILE and "
      "AWS_ROLE_ARN");
}

StatusOr<Location> ResolveS3(std::string_view path, const TargetFlags& flags) {
  if (path.find('@') != std::string_view::npos) {
    return BadLocation(
        "an s3:// URL takes no credentials and no @; give --archive-credentials-file, or set "
        "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY");
  }
  Location location;
  const std::string_view bucket = path.substr(0, path.find('/'));
  if (!IsAlnumOr(bucket, "-._") || bucket.starts_with('.')) {
    return BadLocation(fmt::format("\"{}\" is not the name of a bucket", Printable(bucket)));
  }
  const std::string folders = std::string(path.substr(bucket.size())) + "/";
  if (!IsAlnumOr(folders, "-._/=") || folders.find("//") != std::string::npos ||
      folders.find("/./") != std::string::npos || folders.find("/../") != std::string::npos) {
    return BadLocation(fmt::format(
        "the archive's prefix \"{}\" must be names of letters, digits and -._= between slashes",
        Printable(folders.substr(1))));
  }
  location.prefix = folders.substr(1);
  location.region = FirstSet(flags.region, {"AWS_REGION", "AWS_DEFAULT_REGION"}, "us-east-1");
  if (!IsAlnumOr(location.region, "-_")) {
    return BadLocation(
        fmt::format("--archive-region: \"{}\" is not a region", Printable(location.region)));
  }
  COPPICE_RETURN_IF_ERROR(ResolveBucketUrl(flags, bucket, location));
  COPPICE_ASSIGN_OR_RETURN(location.trust, ChooseTrust(flags.cacert));
  COPPICE_RETURN_IF_ERROR(ResolveCredentials(flags, location));
  return location;
}

}  // namespace

StatusOr<Location> Location::Resolve(const TargetFlags& flags) {
  constexpr std::string_view kS3 = "s3://";
  constexpr std::string_view kFile = "file://";
  std::string_view url = flags.url;
  if (url.starts_with(kS3)) return ResolveS3(WithoutFinalSlashes(url.substr(kS3.size())), flags);
  if (url.starts_with("file:///")) url.remove_prefix(kFile.size());
  if (url.empty() || url.find("://") != std::string_view::npos) {
    return BadLocation("an archive is a directory, file:///PATH or s3://BUCKET/PREFIX");
  }
  return Location{.directory = std::string(WithoutFinalSlashes(url))};
}

StatusOr<std::string> WebIdentity::CurrentToken() const {
  StatusOr<std::string> token = io::ReadTextFile(token_file);
  if (!token.ok()) return Annotate(token.status(), "AWS_WEB_IDENTITY_TOKEN_FILE");
  absl::StripAsciiWhitespace(&*token);
  if (token->empty()) return BadLocation("AWS_WEB_IDENTITY_TOKEN_FILE: the file is empty");
  return token;
}

StatusOr<S3Credentials> Location::CurrentCredentials() const {
  if (credentials_file.empty()) return credentials;
  const StatusOr<std::string> file = io::ReadTextFile(credentials_file);
  if (!file.ok()) return Annotate(file.status(), "the archive's credentials");
  StatusOr<S3Credentials> parsed = ParseCredentials(*file, profile);
  if (!parsed.ok()) return Annotate(parsed.status(), "credentials file " + credentials_file);
  return parsed;
}

}  // namespace coppice::archive
