#include "common/rpc/request_head.h"

#include <charconv>

#include "common/rpc/framing.h"

namespace coppice::rpc {
namespace {

// Of a method, host or origin. No valid one is this long, so a truncated one matches nothing.
constexpr std::size_t kRoutingFieldMax = 512;

// grpc-go appends its own name to the application's.
bool IsGoAgent(std::string_view agent) {
  return agent.substr(agent.rfind(' ') + 1).starts_with("grpc-go/");
}

}  // namespace

void RequestHead::Clear() {
  method_ = nullptr;
  path_.clear();
  other_method_.clear();
  host_.clear();
  origin_.clear();
  bytes_ = position_ = 0;
  flags_ = 0;
  bad_timeout_ = false;
  content_length_.reset();
  encoding_ = Encoding::kIdentity;
  timeout_.reset();
  values_ = {};
  token_ = authorization_ = unknown_key_ = traceparent_ = Field();
}

bool RequestHead::IsWellFormed() const {
  using F = HeaderField;
  if (Has(grpc() ? F::kInvalid : F::kInvalid | F::kGrpcOnly)) return false;
  if (Has(F::kConnect)) return Has(F::kHasAuthority) && !Has(F::kHasScheme | F::kHasPath);
  if (!Has(F::kHasMethod) || !Has(F::kHasScheme) || !Has(F::kHasPath)) return false;
  if (!Has(F::kHasAuthority | F::kHasHost)) return false;
  return Has(F::kAbsolutePath) || !Has(F::kHttpScheme) ||
         (Has(F::kOptions) && Has(F::kAsteriskPath));
}

bool RequestHead::IsValidTrailer(nghttp2_rcbuf* name, nghttp2_rcbuf* value) {
  HeaderField field;
  field.Assign(name, value, MetadataKeys());
  return (field.flags() &
          (HeaderField::kInvalid | HeaderField::kGrpcOnly | HeaderField::kUnique)) == 0;
}

bool RequestHead::AddValue(HeaderField& field, nghttp2_rcbuf* name, nghttp2_rcbuf* value,
                           std::string& text) {
  if (!field.Holds(name, value)) field.Assign(name, value, core_.options.keys);
  const bool worth_decoding = Count(field);
  if (!too_large()) UseValue(field, text);
  if (field.size() > kKeptFieldBytesMax) field.Clear();
  return worth_decoding;
}

[[gnu::always_inline]] inline void RequestHead::UseValue(HeaderField& field, std::string& text) {
  using Use = HeaderField::Use;
  const std::string_view value = field.value();
  switch (field.use()) {
    case Use::kNone:
      return;
    case Use::kOtherMethod:
      other_method_ = value.substr(0, kRoutingFieldMax);
      return;
    case Use::kPath:
      return AddPath(value);
    case Use::kHost:
      return AddHost(field);
    case Use::kContentLength:
      return AddContentLength(value);
    case Use::kOrigin:
      origin_ = origin_.empty() ? value.substr(0, kRoutingFieldMax) : "(more than one)";
      return;
    case Use::kUserAgent:
      field.IgnoreRepeats();
      return AddUserAgent(value);
    case Use::kTimeout:
      timeout_ = ParseTimeout(value);
      bad_timeout_ = !timeout_.has_value();
      return;
    case Use::kEncoding:
      encoding_ = value == "identity" ? Encoding::kIdentity
                  : value == "gzip"   ? Encoding::kGzip
                                      : Encoding::kOther;
      return;
    case Use::kToken:
      return Keep(token_, value, text);
    case Use::kAuthorization:
      return Keep(authorization_, value, text);
    case Use::kTraceparent:
      return Keep(traceparent_, value, text);
    case Use::kKey:
      return Join(values_[field.key()], value, text);
    case Use::kUnknownKey:
      return Keep(unknown_key_, field.name(), text);
  }
}

// :authority comes before Host, and overrides it (RFC 9113, section 8.3.1).
void RequestHead::AddHost(HeaderField& field) {
  const std::optional<HttpAccess>& access = core_.options.http_access;
  if (!access || !access->checks_hosts()) return field.IgnoreRepeats();
  if (host_.empty()) host_ = field.value().substr(0, kRoutingFieldMax);
}

void RequestHead::AddPath(std::string_view path) {
  if (last_method_ == nullptr || last_method_->path != path) last_method_ = core_.FindMethod(path);
  method_ = last_method_;
  if (method_ == nullptr) path_ = path;
}

void RequestHead::AddContentLength(std::string_view value) {
  const char* const end = value.data() + value.size();
  const auto [rest, error] = std::from_chars(value.data(), end, content_length_.emplace());
  if (error != std::errc() || rest != end || value.front() == '-') flags_ |= HeaderField::kInvalid;
  if (Has(HeaderField::kConnect)) content_length_.reset();  // a tunnel has no content
}

void RequestHead::AddUserAgent(std::string_view value) {
  if (seen_go_) return;
  seen_go_ = IsGoAgent(value);
  if (!from_tonic_.has_value()) from_tonic_ = value.find("tonic/") != std::string_view::npos;
}

// Repeated values form a comma-separated list (RFC 9110, section 5.3).
void RequestHead::Join(Field& field, std::string_view value, std::string& text) {
  if (field.size == 0) return Keep(field, value, text);
  const std::size_t end = field.offset + field.size;
  text.insert(end, value).insert(end, 1, ',');
  field.size += value.size() + 1;
  const auto shift = [&](Field& other) {
    if (other.offset >= end) other.offset += value.size() + 1;
  };
  for (Field& other : values_) shift(other);
  for (Field* other : {&token_, &authorization_, &unknown_key_, &traceparent_}) shift(*other);
}

// The first value counts where a header comes more than once, as in etcd.
void RequestHead::Keep(Field& field, std::string_view value, std::string& text) {
  if (field.size > 0) return;
  field = {static_cast<std::uint32_t>(text.size()), static_cast<std::uint32_t>(value.size())};
  text.append(value);
}

void RequestHead::Resolve(const std::string& text, Metadata& metadata) const {
  metadata.flag = Has(HeaderField::kFlagSet);
  metadata.any_key = Has(HeaderField::kAnyKey);
  if (text.empty()) return;
  const std::string_view all = text;
  for (std::size_t i = 0; i < values_.size(); ++i) {
    metadata.values[i] = {all.data() + values_[i].offset, values_[i].size};
  }
  const Field& token = token_.size > 0 ? token_ : authorization_;
  metadata.token = all.substr(token.offset, token.size);
  metadata.unknown_key = all.substr(unknown_key_.offset, unknown_key_.size);
  metadata.SetTraceparent(all.substr(traceparent_.offset, traceparent_.size));
}

}  // namespace coppice::rpc
