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
    add("archive-endpoint", endpoint, "URL of the S3 service (default: AWS's, for the region)");
    add("archive-region", region, "S3 region (default: $AWS_REGION, or else us-east-1)");
    add("archive-credentials-file", credentials_file,
        "AWS credentials file, read for each request (default: AWS's environment variables)");
    add("archive-cacert", cacert, "CA bundle for the S3 service (default: the system's)");
  }
};

// Location says where an archive is, and how to reach it. It has a directory or a bucket.
struct Location {
  std::string directory{};
  std::string bucket_url{};  // without a final slash
  std::string prefix{};      // empty, or ends with a slash
  std::string region{};
  std::string cacert{};
  std::string credentials_file{};  // if empty, `credentials` apply
  std::string profile{};
  S3Credentials credentials{};

  bool empty() const { return directory.empty() && bucket_url.empty(); }
  // Reads AWS's environment variables, and tries the files. The errors name the flag to correct.
  // Thread: main's.
  static StatusOr<Location> Resolve(const TargetFlags& flags);
  // Reads the file again. Thread: any.
  StatusOr<S3Credentials> CurrentCredentials() const;
  std::string ToString() const { return directory.empty() ? bucket_url + "/" + prefix : directory; }
};

}  // namespace coppice::archive
