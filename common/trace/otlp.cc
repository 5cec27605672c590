#include "common/trace/otlp.h"

#include <algorithm>

#include "absl/strings/escaping.h"
#include "common/base/coding.h"
#include "common/base/version.h"

namespace coppice::trace {
namespace {

enum SpanField : std::uint32_t {
  kTraceIdField = 1,  // also of a Link, like the next
  kSpanIdField = 2,
  kParentField = 4,
  kNameField = 5,
  kKindField = 6,
  kStartField = 7,
  kEndField = 8,
  kAttributesField = 9,
  kLinksField = 13,
  kStatusField = 15,
};
enum AnyValueField : std::uint32_t { kStringValue = 1, kBoolValue = 2, kIntValue = 3 };
constexpr std::uint64_t kInternalKind = 1;
constexpr std::uint64_t kServerKind = 2;
constexpr std::uint64_t kErrorStatus = 2;

std::string KeyValue(std::string_view key, std::string_view any_value) {
  std::string pair;
  PutBytesField(pair, 1, key);
  PutBytesField(pair, 2, any_value);
  return pair;
}

std::string TextAttribute(std::string_view key, std::string_view text) {
  std::string value;
  PutBytesField(value, kStringValue, text);
  return KeyValue(key, value);
}

// A member of a oneof is written even if it is 0.
std::string NumberAttribute(std::string_view key, AnyValueField type, std::uint64_t number) {
  std::string value;
  PutVarint(value, WireTag(type, WireType::kVarint));
  PutVarint(value, number);
  return KeyValue(key, value);
}

void PutSpanId(std::string& out, SpanField field, std::uint64_t id) {
  std::string bytes;
  PutBe64(bytes, id);
  PutBytesField(out, field, bytes);
}

void PutIds(std::string& out, const Context& context) {
  std::string bytes;
  PutBe64(bytes, context.trace_high);
  PutBe64(bytes, context.trace_low);
  PutBytesField(out, kTraceIdField, bytes);
  PutSpanId(out, kSpanIdField, context.span);
}

void PutUnixNanos(std::string& out, SpanField field, std::int64_t unix_micros) {
  PutVarint(out, WireTag(field, WireType::kFixed64));
  PutLe(out, static_cast<std::uint64_t>(unix_micros) * 1000);
}

void PutAttributes(std::string& out, const Span& span) {
  const auto put = [&out](const std::string& pair) { PutBytesField(out, kAttributesField, pair); };
  if (span.is_rpc) {
    put(TextAttribute("rpc.system.name", "grpc"));
    put(TextAttribute("rpc.method", span.name));
    put(TextAttribute("rpc.response.status_code", absl::StatusCodeToString(span.code)));
  }
  if (!span.consistency.empty()) put(TextAttribute("coppice.consistency", span.consistency));
  if (span.leader) put(NumberAttribute("coppice.leader", kBoolValue, *span.leader ? 1 : 0));
  if (span.index != Index()) put(NumberAttribute("coppice.index", kIntValue, span.index.value()));
  if (span.entries != 0) put(NumberAttribute("coppice.entries", kIntValue, span.entries));
}

// As in etcd's spans, a code that blames the client is not an error of the server.
bool IsServerError(StatusCode code) {
  return code == StatusCode::kUnknown || code == StatusCode::kDeadlineExceeded ||
         code == StatusCode::kUnimplemented || code == StatusCode::kInternal ||
         code == StatusCode::kUnavailable || code == StatusCode::kDataLoss;
}

std::string EncodeSpan(const Span& span, Micros unix_offset) {
  std::string out;
  PutIds(out, span.context);
  if (span.parent != 0) PutSpanId(out, kParentField, span.parent);
  PutBytesField(out, kNameField, span.name);
  PutIntField(out, kKindField, span.is_rpc ? kServerKind : kInternalKind);
  PutUnixNanos(out, kStartField, span.began + unix_offset);
  PutUnixNanos(out, kEndField, span.ended + unix_offset);
  PutAttributes(out, span);
  if (span.link.has_trace()) {
    std::string link;
    PutIds(link, span.link);
    PutBytesField(out, kLinksField, link);
  }
  if (IsServerError(span.code)) {
    std::string status;
    PutBytesField(status, 2, absl::StatusCodeToString(span.code));
    PutIntField(status, 3, kErrorStatus);
    PutBytesField(out, kStatusField, status);
  }
  return out;
}

constexpr Micros kRetryTimeMax = 60 * kSecond;

// Reads a google.protobuf.Duration.
Micros ClampedDelay(std::string_view duration) {
  const auto part = [duration](std::uint32_t field, std::int64_t max) {
    return std::clamp<std::int64_t>(static_cast<std::int64_t>(VarintFieldOf(duration, field)), 0,
                                    max);
  };
  return std::min(part(1, kRetryTimeMax / kSecond) * kSecond + part(2, 999'999'999) / 1000,
                  kRetryTimeMax);
}

}  // namespace

std::string EncodeExportRequest(const Resource& resource, std::span<const Span> spans,
                                Micros unix_offset) {
  std::string attributes;
  for (const auto& [key, value] : resource) PutBytesField(attributes, 1, TextAttribute(key, value));
  std::string scope;
  PutBytesField(scope, 1, "coppice");
  PutBytesField(scope, 2, kVersion);
  std::string scope_spans;
  PutBytesField(scope_spans, 1, scope);
  for (const Span& span : spans) PutBytesField(scope_spans, 2, EncodeSpan(span, unix_offset));
  std::string resource_spans;
  PutBytesField(resource_spans, 1, attributes);
  PutBytesField(resource_spans, 2, scope_spans);
  std::string request;
  PutBytesField(request, 1, resource_spans);
  return request;
}

std::uint64_t RejectedSpans(std::string_view response) {
  return VarintFieldOf(BytesFieldOf(response, 1), 1);
}

// The trailer is a google.rpc.Status in base64, whose field 3 repeats google.protobuf.Any.
std::optional<Micros> RetryDelayOf(std::string_view trailer) {
  std::string status;
  if (!absl::Base64Unescape(ToAbsl(trailer), &status)) return std::nullopt;
  WireReader reader(status);
  for (WireField detail; reader.Next(detail);) {
    if (detail.number == 3 && BytesFieldOf(detail.bytes, 1).ends_with("/google.rpc.RetryInfo")) {
      return ClampedDelay(BytesFieldOf(BytesFieldOf(detail.bytes, 2), 1));
    }
  }
  return std::nullopt;
}

bool ShouldRetryExport(StatusCode code, bool has_retry_info, Micros failing_for) {
  switch (code) {
    case StatusCode::kUnavailable:
    case StatusCode::kDeadlineExceeded:
      return true;
    case StatusCode::kCancelled:
    case StatusCode::kAborted:
    case StatusCode::kOutOfRange:
    case StatusCode::kDataLoss:
      return failing_for < kRetryTimeMax;
    case StatusCode::kResourceExhausted:
      return has_retry_info && failing_for < kRetryTimeMax;
    default:
      return false;
  }
}

}  // namespace coppice::trace
