#include "common/rpc/header_field.h"

#include <algorithm>

#include "absl/strings/ascii.h"
#include "absl/strings/match.h"
#include "common/base/status.h"

namespace coppice::rpc {
namespace {

constexpr std::size_t kFieldOverhead = 32;  // RFC 9113, section 6.5.2

std::string_view View(nghttp2_rcbuf* buffer) {
  const nghttp2_vec vec = nghttp2_rcbuf_get_buf(buffer);
  return {reinterpret_cast<const char*>(vec.base), vec.len};
}

void Retain(nghttp2_rcbuf*& held, nghttp2_rcbuf* buffer) {
  if (buffer != nullptr) nghttp2_rcbuf_incref(buffer);
  if (held != nullptr) nghttp2_rcbuf_decref(held);
  held = buffer;
}

// Plain HTTP clients of etcd's gateway put this before the names of metadata.
std::string_view WithoutGatewayPrefix(std::string_view name) {
  constexpr std::string_view kPrefix = "grpc-metadata-";
  return name.starts_with(kPrefix) ? name.substr(kPrefix.size()) : name;
}

bool Passes(int (*check)(const std::uint8_t*, std::size_t), std::string_view text) {
  return !text.empty() &&
         check(reinterpret_cast<const std::uint8_t*>(text.data()), text.size()) != 0;
}

std::uint32_t FlagIf(bool condition, std::uint32_t flag) {
  return condition ? flag : 0;
}

// gRPC libraries send metadata as it is given, even with whitespace around it.
std::uint32_t TextFlags(std::string_view value) {
  if (value.empty() || Passes(nghttp2_check_header_value_rfc9113, value)) return 0;
  return Passes(nghttp2_check_header_value, value) ? HeaderField::kGrpcOnly : HeaderField::kInvalid;
}

std::uint32_t MethodFlags(std::string_view value) {
  if (value == "POST") return HeaderField::kPost;
  if (value == "CONNECT") return HeaderField::kConnect;
  if (value == "OPTIONS") return HeaderField::kOptions;
  return FlagIf(!Passes(nghttp2_check_method, value), HeaderField::kInvalid);
}

// RFC 3986, section 3.1.
std::uint32_t SchemeFlags(std::string_view value) {
  if (absl::EqualsIgnoreCase(ToAbsl(value), "http") ||
      absl::EqualsIgnoreCase(ToAbsl(value), "https")) {
    return HeaderField::kHttpScheme;
  }
  const auto allowed = [](char c) {
    return absl::ascii_isalnum(c) || c == '+' || c == '-' || c == '.';
  };
  const bool valid = !value.empty() && absl::ascii_isalpha(value.front()) &&
                     std::all_of(value.begin(), value.end(), allowed);
  return FlagIf(!valid, HeaderField::kInvalid);
}

std::uint32_t PathFlags(std::string_view value) {
  if (!Passes(nghttp2_check_path, value)) return HeaderField::kInvalid;
  if (value.front() == '/') return HeaderField::kAbsolutePath;
  return FlagIf(value == "*", HeaderField::kAsteriskPath);
}

// etcd's older Go clients send a URL, a socket path or "#initially=[ENDPOINTS]".
std::uint32_t HostFlags(std::string_view value) {
  return Passes(nghttp2_check_authority, value) ? 0 : TextFlags(value) | HeaderField::kGrpcOnly;
}

std::uint32_t TeFlags(std::string_view value) {
  return FlagIf(!absl::EqualsIgnoreCase(ToAbsl(value), "trailers"), HeaderField::kInvalid);
}

std::uint32_t ContentTypeFlags(std::string_view value) {
  return TextFlags(value) | FlagIf(value.starts_with("application/grpc"), HeaderField::kGrpc);
}

std::uint32_t FlagKeyFlags(std::string_view value) {
  return TextFlags(value) | FlagIf(value == "true", HeaderField::kFlagSet);
}

}  // namespace

struct HeaderField::Rule {
  std::string_view name;
  Use use = Use::kNone;
  std::uint32_t flags = 0;
  std::uint32_t (*value_flags)(std::string_view) = TextFlags;
};

const HeaderField::Rule& HeaderField::Classify(std::string_view name, const MetadataKeys& keys) {
  static constexpr Rule kHttp[] = {
      {":method", Use::kOtherMethod, kHasMethod, MethodFlags},
      {":scheme", Use::kNone, kHasScheme, SchemeFlags},
      {":path", Use::kPath, kHasPath, PathFlags},
      {":authority", Use::kHost, kHasAuthority, HostFlags},
      {"content-type", Use::kNone, 0, ContentTypeFlags},
      {"te", Use::kNone, 0, TeFlags},
      {"grpc-timeout", Use::kTimeout},
      {"grpc-encoding", Use::kEncoding},
      {"user-agent", Use::kUserAgent},
      {"host", Use::kHost, kHasHost, HostFlags},
      {"content-length", Use::kContentLength, kHasLength},
      {"origin", Use::kOrigin},
      // HTTP/2 forbids connection-specific headers.
      {"connection", Use::kNone, kInvalid},
      {"keep-alive", Use::kNone, kInvalid},
      {"proxy-connection", Use::kNone, kInvalid},
      {"transfer-encoding", Use::kNone, kInvalid},
      {"upgrade", Use::kNone, kInvalid},
  };
  static constexpr Rule kMetadata[] = {
      {"token", Use::kToken},
      {"authorization", Use::kAuthorization},
      {"traceparent", Use::kTraceparent},
  };
  static constexpr Rule kBadName{"", Use::kNone, kInvalid};
  static constexpr Rule kKey{"", Use::kKey, kAnyKey};
  static constexpr Rule kFlagKey{"", Use::kNone, 0, FlagKeyFlags};
  static constexpr Rule kUnknownKey{"", Use::kUnknownKey, kAnyKey};
  static constexpr Rule kOther{""};
  for (const Rule& rule : kHttp) {
    if (rule.name == name) return rule;
  }
  const std::string_view key = WithoutGatewayPrefix(name);
  for (const Rule& rule : kMetadata) {
    if (rule.name == key) return rule;
  }
  if (keys.IsFlag(key)) return kFlagKey;
  if (const std::optional<std::size_t> place = keys.Find(key)) {
    key_ = static_cast<std::uint8_t>(*place);
    return kKey;
  }
  if (!Passes(nghttp2_check_header_name, name) || name.front() == ':') return kBadName;
  return keys.HasPrefix(key) ? kUnknownKey : kOther;
}

// Some clients send a header as a literal each time, as nghttp2 does with :path.
void HeaderField::Assign(nghttp2_rcbuf* name, nghttp2_rcbuf* value, const MetadataKeys& keys) {
  const std::string_view text = View(value);
  bool same_name = name == name_buffer_;
  if (!same_name) {
    same_name = name_buffer_ != nullptr && View(name) == View(name_buffer_);
    Retain(name_buffer_, name);
    if (!same_name) rule_ = &Classify(View(name), keys);
  }
  const bool same = same_name && text == value_;
  Retain(value_buffer_, value);
  value_ = text;
  if (same) return;
  size_ = static_cast<std::uint32_t>(View(name).size() + text.size() + kFieldOverhead);
  const bool pseudo = (rule_->flags & kPseudo) != 0;
  flags_ = rule_->flags | rule_->value_flags(text) | FlagIf(!pseudo, kRegular);
  use_ = (flags_ & (kPost | kInvalid)) != 0 ? Use::kNone : rule_->use;
  conflicts_ = (flags_ & kUnique) | FlagIf(pseudo, kRegular);
}

void HeaderField::Clear() {
  Retain(name_buffer_, nullptr);
  Retain(value_buffer_, nullptr);
  value_ = {};
}

std::string_view HeaderField::name() const {
  return WithoutGatewayPrefix(View(name_buffer_));
}

}  // namespace coppice::rpc
