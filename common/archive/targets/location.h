#pragma once

#include <string>

#include "common/archive/targets/s3_text.h"
#include "common/base/status.h"

namespace coppice::archive {

// TargetFlags has the values of --archive and its companions. Empty means the default.
struct TargetFlags {
  std::string url{};
  std::string endpoint{};
  std::string region{};
  std::string credentials_file{};
  std::string cacert{};

  // Calls `add(name, value, help)` for each but `url`.
  template <typename Add>
  void ForEachS3Flag(Add add) {
    add("archive-endpoint", endpoint,
        "URL of the S3 service (default: $AWS_ENDPOINT_URL_S3, $AWS_ENDPOINT_URL, or else AWS's)");
    add("archive-region", region, "S3 region (default: $AWS_REGION, or else us-east-1)");
    add("archive-credentials-file", credentials_file,
        "AWS credentials file, read for each request (default: AWS's environment variables)");
    add("archive-cacert", cacert,
        "The only CAs to trust for S3 (default: $AWS_CA_BUNDLE, or else the system's)");
  }
};

// Trust has the CAs that verify a service.
struct Trust {
  std::string bundle{};    // a file; if empty, libcurl's default
  bool exclusive = false;  // the system's directory of CAs does not count
};

// WebIdentity says how to exchange a token for temporary credentials.
struct WebIdentity {
  std::string token_file{};  // empty if there is no web identity
  std::string role_arn{};
  std::string session_name{};
  std::string sts_url{};  // without a final slash
  Trust trust{};

  // Reads the file again. Thread: any.
  StatusOr<std::string> CurrentToken() const;
};

// Location says where an archive is, and how to reach it. It has a directory or a bucket.
struct Location {
  std::string directory{};
  std::string bucket_url{};  // without a final slash
  // The endpoint, if its host begins with "BUCKET.". Only the service knows whether that is a
  // coincidence, or the bucket's real URL.
  std::string host_url{};
  std::string prefix{};  // empty, or ends with a slash
  std::string region{};
  Trust trust{};
  // One of these three applies: a file with its profile, fixed credentials, or a web identity.
  std::string credentials_file{};
  std::string profile{};
  S3Credentials credentials{};
  WebIdentity web_identity{};

  bool empty() const { return directory.empty() && bucket_url.empty(); }
  // Reads AWS's environment variables, and tries the files. The errors name the flag to correct.
  // Thread: main's.
  static StatusOr<Location> Resolve(const TargetFlags& flags);
  // Reads the file again. It is not for a web identity. Thread: any.
  StatusOr<S3Credentials> CurrentCredentials() const;
  std::string ToString() const { return directory.empty() ? bucket_url + "/" + prefix : directory; }
};

}  // namespace coppice::archive
