#include "common/archive/targets/location.h"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <cstdlib>
#include <initializer_list>

#include "absl/strings/ascii.h"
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

StatusOr<std::string> BucketUrl(std::string_view endpoint, std::string_view bucket,
                                std::string_view region) {
  if (endpoint.empty()) {
    // AWS's wildcard certificate does not cover a bucket with a dot.
    return bucket.find('.') == std::string_view::npos
               ? fmt::format("https://{}.s3.{}.amazonaws.com", bucket, region)
               : fmt::format("https://s3.{}.amazonaws.com/{}", region, bucket);
  }
  endpoint = WithoutFinalSlashes(endpoint);
  if (!(endpoint.starts_with("http://") || endpoint.starts_with("https://")) ||
      !IsAlnumOr(endpoint.substr(endpoint.find("//") + 2), "-._:[]")) {
    return BadLocation("--archive-endpoint must be http://HOST[:PORT] or https://HOST[:PORT]");
  }
  return fmt::format("{}/{}", endpoint, bucket);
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
  if (location.credentials.key_id.empty()) {
    return BadLocation(
        "an archive in S3 needs credentials: give --archive-credentials-file, or set "
        "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY");
  }
  const Status checked = CheckCredentials(location.credentials);
  return checked.ok() ? checked : Annotate(checked, "AWS's environment variables");
}

// A portable package's libcurl knows only the path of the system that built it.
std::string SystemCaBundle() {
  for (const char* const path : {"/etc/ssl/certs/ca-certificates.crt",
                                 "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/ca-bundle.pem"}) {
    if (access(path, R_OK) == 0) return path;
  }
  return {};
}

StatusOr<Location> ResolveS3(std::string_view path, const TargetFlags& flags) {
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
  COPPICE_ASSIGN_OR_RETURN(location.bucket_url, BucketUrl(flags.endpoint, bucket, location.region));
  location.cacert = flags.cacert.empty() ? SystemCaBundle() : flags.cacert;
  const Status readable =
      flags.cacert.empty() ? OkStatus() : io::ReadSettingsFile(flags.cacert).status();
  if (!readable.ok()) return Annotate(readable, "--archive-cacert");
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

StatusOr<S3Credentials> Location::CurrentCredentials() const {
  if (credentials_file.empty()) return credentials;
  const StatusOr<std::string> file = io::ReadSettingsFile(credentials_file);
  if (!file.ok()) return Annotate(file.status(), "the archive's credentials");
  StatusOr<S3Credentials> parsed = ParseCredentials(*file, profile);
  if (!parsed.ok()) return Annotate(parsed.status(), "credentials file " + credentials_file);
  return parsed;
}

}  // namespace coppice::archive
