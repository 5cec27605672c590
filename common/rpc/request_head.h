#pragma once

#include <nghttp2/nghttp2.h>

#include <array>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "common/base/time.h"
#include "common/rpc/header_field.h"
#include "common/rpc/server_core.h"

namespace coppice::rpc {

// RequestHead collects and validates the header block that is arriving on a connection; blocks are
// never interleaved. The values that a handler may want go to `text`, which becomes the call's.
// Clients send nearly the same headers in the same order each time, so each position in the block
// keeps its HeaderField for the next request. Thread: the loop's.
class RequestHead {
 public:
  explicit RequestHead(ServerCore& core) : core_(core) {}

  void Clear();
  // Returns false if the block is so large that the rest is not worth decoding: a byte may stand
  // for 4 KiB of it.
  bool Add(nghttp2_rcbuf* name, nghttp2_rcbuf* value, std::string& text) {
    HeaderField& field = fields_[position_++ % kKeptFields];
    if (field.Holds(name, value) && field.use() == HeaderField::Use::kNone) return Count(field);
    return AddValue(field, name, value, text);
  }
  // Whether the complete block has only valid fields, and the pseudo-headers that its method needs
  // (RFC 9113, section 8.3.1). Nothing else may be used of a block that is not well-formed.
  // The host of a gRPC request can be any text, so such a request must not reach an HTTP route.
  bool IsWellFormed() const;
  static bool IsValidTrailer(nghttp2_rcbuf* name, nghttp2_rcbuf* value);
  // Fills an empty `metadata` with views into `text`, once the block is complete.
  void Resolve(const std::string& text, Metadata& metadata) const;

  const MethodSpec* method() const { return method_; }  // null: no such path
  std::string_view path() const { return path_; }       // only if there is no such path
  std::string_view http_method() const { return post() ? std::string_view("POST") : other_method_; }
  std::string_view host() const { return host_; }  // only if the server checks hosts
  std::string_view origin() const { return origin_; }
  bool head() const { return std::string_view(other_method_) == "HEAD"; }
  bool post() const { return Has(HeaderField::kPost); }
  bool grpc() const { return Has(HeaderField::kGrpc); }
  // Whether any request on the connection came from grpc-go.
  bool seen_go() const { return seen_go_; }
  bool gzip() const { return encoding_ == Encoding::kGzip; }
  bool unknown_encoding() const { return encoding_ == Encoding::kOther; }
  bool too_large() const { return bytes_ > bytes_max_; }
  std::optional<std::int64_t> content_length() const { return content_length_; }
  bool bad_timeout() const { return bad_timeout_; }
  std::optional<Micros> timeout() const { return timeout_; }
  // Whether the connection's first user-agent header named tonic, Rust's gRPC library.
  bool from_tonic() const { return from_tonic_.value_or(false); }

 private:
  struct Field {
    std::uint32_t offset = 0;
    std::uint32_t size = 0;
  };
  // These bound the memory that a connection keeps between requests.
  static constexpr std::size_t kKeptFields = 16;
  static constexpr std::size_t kKeptFieldBytesMax = 256;

  bool Has(std::uint32_t flags) const { return (flags_ & flags) != 0; }
  bool Count(const HeaderField& field) {
    if (Has(field.conflicts())) flags_ |= HeaderField::kInvalid;
    flags_ |= field.flags();
    bytes_ += field.size();
    return bytes_ <= 3 * bytes_max_;
  }
  [[gnu::noinline]] bool AddValue(HeaderField& field, nghttp2_rcbuf* name, nghttp2_rcbuf* value,
                                  std::string& text);
  void UseValue(HeaderField& field, std::string& text);
  void AddPath(std::string_view path);
  void AddHost(HeaderField& field);
  void AddContentLength(std::string_view value);
  void AddUserAgent(std::string_view value);
  void Join(Field& field, std::string_view value, std::string& text);
  static void Keep(Field& field, std::string_view value, std::string& text);

  ServerCore& core_;
  const std::size_t bytes_max_ = core_.options.header_list_bytes_max;
  std::array<HeaderField, kKeptFields> fields_;
  const MethodSpec* last_method_ = nullptr;
  std::optional<bool> from_tonic_;

  const MethodSpec* method_ = nullptr;
  std::string path_;
  std::string other_method_;  // unless it is POST
  std::string host_;
  std::string origin_;
  std::size_t bytes_ = 0;
  std::size_t position_ = 0;
  std::uint32_t flags_ = 0;  // of HeaderField
  bool seen_go_ = false;
  enum class Encoding : std::uint8_t { kIdentity, kGzip, kOther };
  Encoding encoding_ = Encoding::kIdentity;
  bool bad_timeout_ = false;
  std::optional<std::int64_t> content_length_;
  std::optional<Micros> timeout_;
  std::array<Field, MetadataKeys::kMax> values_;
  Field token_, authorization_, unknown_key_, traceparent_;
};

}  // namespace coppice::rpc
