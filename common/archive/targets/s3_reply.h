#pragma once

#include <cstdint>
#include <string>

#include "common/base/status.h"

// What a reply of S3 or STS means. docs/reference/archive-behaviour.md shows the table. Pure.
// Sources: the error codes in the API references of S3 and STS, the retry rules of AWS's SDKs,
// MinIO's cmd/api-errors.go, and Ceph's pull request 68577.
namespace coppice::archive {

enum class S3Call : std::uint8_t { kPut, kGet, kList, kDelete, kAssumeRole };

struct HttpReply {
  int status = 0;
  std::string body{};
  bool has_etag = false;
};

struct S3Verdict {
  // OK if the call took effect, and NotFound if a Get's object is missing. Otherwise Unavailable
  // to retry, or FailedPrecondition for a lasting error, which ends with its remedy.
  Status status{};
  bool may_be_missing = false;  // a listing tells whether a Get's object exists
  bool keys_expired = false;    // new temporary credentials would help
};

S3Verdict ClassifyReply(S3Call call, const HttpReply& reply);

}  // namespace coppice::archive
