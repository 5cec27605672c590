#include "common/rpc/request_head.h"

#include "common/rpc/framing.h"

namespace coppice::rpc {
namespace {

constexpr std::size_t kFieldOverhead = 32;  // RFC 9113 section 6.5.2
// Of a method, host or origin. No valid one is this long, so a truncated one matches nothing.
constexpr std::size_t kRoutingFieldMax = 512;

std::string_view View(nghttp2_rcbuf* buffer) {
  const nghttp2_vec vec = nghttp2_rcbuf_get_buf(buffer);
  return {reinterpret_cast<const char*>(vec.base), vec.len};
}

// grpc-go appends its own name to the application's.
bool IsGoAgent(std::string_view agent) {
  return agent.substr(agent.rfind(' ') + 1).starts_with("grpc-go/");
}

}  // namespace

RequestHead::~RequestHead() {
  for (const KnownPath& known : known_paths_) {
    if (known.buffer != nullptr) nghttp2_rcbuf_decref(known.buffer);
  }
}

void RequestHead::Clear() {
  method_ = nullptr;
  path_.clear();
  other_method_.clear();
  host_.clear();
  origin_.clear();
  bytes_ = 0;
  post_ = grpc_ = bad_timeout_ = has_leader_ = any_coppice_ = false;
  encoding_ = Encoding::kIdentity;
  timeout_.reset();
  consistency_ = max_staleness_ = min_revision_ = token_ = authorization_ = unknown_coppice_ =
      Field();
  traceparent_ = Field();
}

void RequestHead::Add(nghttp2_rcbuf* name_buffer, nghttp2_rcbuf* value_buffer, std::string& text) {
  const std::string_view name = View(name_buffer);
  const std::string_view value = View(value_buffer);
  bytes_ += name.size() + value.size() + kFieldOverhead;
  if (name.empty() || too_large()) return;
  switch (name.front()) {
    case ':':
      if (name == ":path") AddPath(value_buffer);
      if (name == ":authority") AddHost(value);
      if (name == ":method") {
        post_ = value == "POST";
        if (!post_) other_method_ = value.substr(0, kRoutingFieldMax);
      }
      break;
    case 'o':
      if (name != "origin") break;
      origin_ = origin_.empty() ? value.substr(0, kRoutingFieldMax) : "(more than one)";
      break;
    case 'h':
      name == "host" ? AddHost(value) : AddOwn(name, value, text);
      break;
    case 'u':
      if (seen_go_ || name != "user-agent") break;
      seen_go_ = IsGoAgent(value);
      if (!from_tonic_.has_value()) from_tonic_ = value.find("tonic/") != std::string_view::npos;
      break;
    case 'g':
      AddGrpc(name, value, text);
      break;
    case 'c':
      if (name == "content-type") grpc_ = value.starts_with("application/grpc");
      [[fallthrough]];
    case 'a':
    case 't':
      AddOwn(name, value, text);
      break;
    default:
      break;
  }
}

// :authority comes before Host, and overrides it (RFC 9113, section 8.3.1).
void RequestHead::AddHost(std::string_view value) {
  const std::optional<HttpAccess>& access = core_.options.http_access;
  if (access && access->checks_hosts() && host_.empty()) host_ = value.substr(0, kRoutingFieldMax);
}

void RequestHead::AddOwn(std::string_view name, std::string_view value, std::string& text) {
  if (name.starts_with("coppice-")) {
    AddCoppice(name, value, text);
  } else if (name == "hasleader") {
    has_leader_ = has_leader_ || value == "true";
  } else if (name == "token") {
    Keep(token_, value, text);
  } else if (name == "authorization") {
    Keep(authorization_, value, text);
  } else if (name == "traceparent") {
    Keep(traceparent_, value, text);
  }
}

void RequestHead::AddPath(nghttp2_rcbuf* value) {
  for (const KnownPath& known : known_paths_) {
    if (known.buffer == value) {
      method_ = known.method;
      return;
    }
  }
  const std::string_view path = View(value);
  method_ = core_.FindMethod(path);
  if (method_ == nullptr) {
    path_ = path;
    return;
  }
  // Holding the buffer keeps its address from meaning another path.
  KnownPath& known = known_paths_[next_known_++ % known_paths_.size()];
  if (known.buffer != nullptr) nghttp2_rcbuf_decref(known.buffer);
  nghttp2_rcbuf_incref(value);
  known = {value, method_};
}

void RequestHead::AddGrpc(std::string_view name, std::string_view value, std::string& text) {
  constexpr std::string_view kByGateway = "grpc-metadata-";  // as plain HTTP clients say to etcd's
  if (name == "grpc-timeout") {
    timeout_ = ParseTimeout(value);
    bad_timeout_ = !timeout_.has_value();
  } else if (name == "grpc-encoding") {
    const bool known = value == "identity" || value == "gzip";
    encoding_ = !known ? Encoding::kOther : value == "gzip" ? Encoding::kGzip : Encoding::kIdentity;
  } else if (name.starts_with(kByGateway)) {
    AddOwn(name.substr(kByGateway.size()), value, text);
  }
}

void RequestHead::AddCoppice(std::string_view name, std::string_view value, std::string& text) {
  any_coppice_ = true;
  if (name == "coppice-consistency") {
    Join(consistency_, value, text);
  } else if (name == "coppice-max-staleness") {
    Join(max_staleness_, value, text);
  } else if (name == "coppice-min-revision") {
    Join(min_revision_, value, text);
  } else {
    Keep(unknown_coppice_, name, text);
  }
}

// Repeated values form a comma-separated list (RFC 9110, section 5.3).
void RequestHead::Join(Field& field, std::string_view value, std::string& text) {
  if (field.size == 0) return Keep(field, value, text);
  const std::size_t end = field.offset + field.size;
  text.insert(end, value).insert(end, 1, ',');
  field.size += value.size() + 1;
  for (Field* other : {&consistency_, &max_staleness_, &min_revision_, &token_, &authorization_,
                       &unknown_coppice_, &traceparent_}) {
    if (other->offset >= end) other->offset += value.size() + 1;
  }
}

// The first value counts where a header comes more than once, as in etcd.
void RequestHead::Keep(Field& field, std::string_view value, std::string& text) {
  if (field.size > 0) return;
  field = {text.size(), value.size()};
  text.append(value);
}

void RequestHead::Resolve(const std::string& text, Metadata& metadata) const {
  const std::string_view all = text;
  metadata.consistency = all.substr(consistency_.offset, consistency_.size);
  metadata.max_staleness = all.substr(max_staleness_.offset, max_staleness_.size);
  metadata.min_revision = all.substr(min_revision_.offset, min_revision_.size);
  const Field& token = token_.size > 0 ? token_ : authorization_;
  metadata.token = all.substr(token.offset, token.size);
  metadata.unknown_coppice = all.substr(unknown_coppice_.offset, unknown_coppice_.size);
  metadata.has_leader = has_leader_;
  metadata.any_coppice = any_coppice_;
  metadata.SetTraceparent(all.substr(traceparent_.offset, traceparent_.size));
}

}  // namespace coppice::rpc
