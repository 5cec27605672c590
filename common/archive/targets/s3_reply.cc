#include "common/archive/targets/s3_reply.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <string_view>

#include "absl/strings/ascii.h"
#include "common/archive/targets/s3_text.h"
#include "common/base/printable.h"

namespace coppice::archive {
namespace {

constexpr std::size_t kErrorTextBytesMax = 300;

enum class Meaning : std::uint8_t {
  kMissing,
  kRetry,
  kRetryUnlessMissing,
  kLasting,
  kLastingUnlessMissing,
  kKeysExpired,
};

struct ReplyRule {
  std::string_view code;  // "*" is any, and "" a reply without an error document
  int status_min;
  int status_max;
  Meaning meaning;
  std::string_view remedy{};
};

constexpr ReplyRule ForCode(std::string_view code, Meaning meaning, std::string_view remedy = {}) {
  return {code, 0, 999, meaning, remedy};
}

constexpr std::string_view kCheckAddress = "check --archive-region and --archive-endpoint";
constexpr std::string_view kCheckKeys = "check the credentials";
constexpr std::string_view kRenewKeys = "renew the credentials";
constexpr std::string_view kCheckGateway =
    "this is not an S3 reply, so check --archive-endpoint and any gateway or proxy before it";
constexpr std::string_view kAddSpace = "give the bucket more space";
constexpr std::string_view kCheckToken = "check AWS_WEB_IDENTITY_TOKEN_FILE and its issuer";

// The first rule that matches applies. A code counts with any status, because a service that has
// already sent 200 can report a failure only in the body.
constexpr std::array kReplyRules = {
    ForCode("NoSuchKey", Meaning::kMissing, "check --archive-endpoint"),
    ForCode("RequestTimeout", Meaning::kRetry),
    ForCode("OperationAborted", Meaning::kRetry),
    ForCode("IncompleteBody", Meaning::kRetry),
    ForCode("BadDigest", Meaning::kRetry),
    ForCode("XAmzContentSHA256Mismatch", Meaning::kRetry),
    ForCode("Throttling", Meaning::kRetry),
    ForCode("IDPCommunicationError", Meaning::kRetry),
    ForCode("ExpiredToken", Meaning::kKeysExpired, kRenewKeys),
    ForCode("TokenRefreshRequired", Meaning::kKeysExpired, kRenewKeys),
    ForCode("InvalidToken", Meaning::kKeysExpired, kCheckKeys),
    ForCode("InvalidAccessKeyId", Meaning::kKeysExpired, kCheckKeys),
    ForCode("SignatureDoesNotMatch", Meaning::kLasting,
            "check the secret key, and that no proxy changes the request"),
    ForCode("RequestTimeTooSkewed", Meaning::kLasting, "set this machine's clock"),
    ForCode("AuthorizationHeaderMalformed", Meaning::kLasting, kCheckAddress),
    ForCode("NoSuchBucket", Meaning::kLasting, "create the bucket, or correct the archive's URL"),
    ForCode("InvalidObjectState", Meaning::kLasting,
            "restore the object from Glacier or its archive tier"),
    ForCode("XMinioStorageFull", Meaning::kLasting, kAddSpace),
    ForCode("XMinioAdminBucketQuotaExceeded", Meaning::kLasting, kAddSpace),
    ForCode("QuotaExceeded", Meaning::kLasting, kAddSpace),
    ForCode("InvalidIdentityToken", Meaning::kLasting, kCheckToken),
    ForCode("ExpiredTokenException", Meaning::kLasting, kCheckToken),
    // S3 and Ceph deny that a key is missing to a client that may not list the whole bucket.
    ForCode("AccessDenied", Meaning::kLastingUnlessMissing,
            "check the policies of the credentials, the role, the bucket and its encryption key"),
    ReplyRule{"", 200, 299, Meaning::kRetry, kCheckGateway},
    ReplyRule{"*", 200, 299, Meaning::kRetry},
    ReplyRule{"*", 300, 399, Meaning::kLasting, kCheckAddress},
    ReplyRule{"", 403, 403, Meaning::kLastingUnlessMissing, kCheckGateway},
    ReplyRule{"", 404, 404, Meaning::kRetryUnlessMissing, kCheckGateway},
    ReplyRule{"*", 404, 404, Meaning::kLastingUnlessMissing, kCheckAddress},
    ReplyRule{"*", 408, 408, Meaning::kRetry},
    ReplyRule{"*", 413, 413, Meaning::kLasting, "raise the gateway's limit on a request's size"},
    ReplyRule{"*", 429, 429, Meaning::kRetry},
    ReplyRule{"*", 501, 501, Meaning::kLasting, "check that --archive-endpoint is an S3 service"},
    ReplyRule{"*", 500, 599, Meaning::kRetry},
};
constexpr ReplyRule kOtherReply =
    ForCode("*", Meaning::kLasting, "look this error up in the service's documentation");

// Whether a 2xx reply without an error document is what the call asks for. An object begins with
// its magic number, so markup is a page from something on the way.
bool IsResult(S3Call call, const HttpReply& reply, std::string_view text, bool is_markup) {
  if (call == S3Call::kGet) return !is_markup;
  if (call == S3Call::kPut || call == S3Call::kDelete) return text.empty() || reply.has_etag;
  return true;  // the caller parses it
}

}  // namespace

S3Verdict ClassifyReply(S3Call call, const HttpReply& reply) {
  const std::string_view body = FromAbsl(absl::StripAsciiWhitespace(reply.body));
  const bool is_markup = body.starts_with('<') && body.ends_with('>');
  const S3Error error = is_markup ? ParseError(body) : S3Error();
  if (reply.status / 100 == 2 && error.code.empty() && IsResult(call, reply, body, is_markup)) {
    return {};
  }
  const auto* const found = std::ranges::find_if(kReplyRules, [&](const ReplyRule& rule) {
    return (rule.code == "*" || rule.code == error.code) && reply.status >= rule.status_min &&
           reply.status <= rule.status_max;
  });
  const ReplyRule& rule = found != kReplyRules.end() ? *found : kOtherReply;
  std::string text = fmt::format("{} {}", error.code, error.message).substr(0, kErrorTextBytesMax);
  text = fmt::format("HTTP status {} {}", reply.status, Printable(text));
  while (text.ends_with(' ') || text.ends_with('.')) text.pop_back();
  if (rule.meaning == Meaning::kMissing && call == S3Call::kDelete) return {};
  if (rule.meaning == Meaning::kMissing && call == S3Call::kGet) {
    return {MakeStatus(StatusCode::kNotFound, text)};
  }
  if (!rule.remedy.empty()) text += fmt::format("; {}", rule.remedy);
  const bool passes =
      rule.meaning == Meaning::kRetry || rule.meaning == Meaning::kRetryUnlessMissing;
  const bool unsure = rule.meaning == Meaning::kRetryUnlessMissing ||
                      rule.meaning == Meaning::kLastingUnlessMissing;
  return {.status =
              MakeStatus(passes ? StatusCode::kUnavailable : StatusCode::kFailedPrecondition, text),
          .may_be_missing = unsure && call == S3Call::kGet,
          .keys_expired = rule.meaning == Meaning::kKeysExpired};
}

}  // namespace coppice::archive
