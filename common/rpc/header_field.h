#pragma once

#include <nghttp2/nghttp2.h>

#include <cstddef>
#include <cstdint>
#include <string_view>

#include "common/rpc/metadata_keys.h"

namespace coppice::rpc {

// HeaderField validates and classifies one request header (RFC 9113, sections 8.2 and 8.3), and
// keeps the result for as long as it is assigned the same header.
//
// nghttp2 delivers a name or value from the HPACK table in the same buffer each time, so a repeated
// header is recognized by its addresses. The field holds a reference to each buffer, which keeps
// its address from being reused for other bytes. Thread: its loop's.
class HeaderField {
 public:
  // What RequestHead does with the value.
  enum class Use : std::uint8_t {
    kNone,
    kOtherMethod,  // not POST
    kPath,
    kHost,
    kContentLength,
    kOrigin,
    kUserAgent,
    kTimeout,
    kEncoding,
    kToken,
    kAuthorization,
    kTraceparent,
    kKey,  // one of the MetadataKeys
    kUnknownKey,
  };
  // What a field says about its request. A header block's flags are the union of its fields'.
  enum Flag : std::uint32_t {
    kHasMethod = 1U << 0,
    kHasScheme = 1U << 1,
    kHasPath = 1U << 2,
    kHasAuthority = 1U << 3,
    kHasHost = 1U << 4,
    kHasLength = 1U << 5,
    kRegular = 1U << 6,  // not a pseudo-header
    kInvalid = 1U << 7,
    kPost = 1U << 8,
    kConnect = 1U << 9,
    kOptions = 1U << 10,
    kHttpScheme = 1U << 11,
    kAbsolutePath = 1U << 12,
    kAsteriskPath = 1U << 13,
    kGrpc = 1U << 14,
    kFlagSet = 1U << 15,  // MetadataKeys::flag is "true"
    kAnyKey = 1U << 16,
    kGrpcOnly = 1U << 17,  // HTTP forbids the value, but etcd's gRPC server accepts it
  };
  static constexpr std::uint32_t kPseudo = kHasMethod | kHasScheme | kHasPath | kHasAuthority;
  static constexpr std::uint32_t kUnique = kPseudo | kHasHost | kHasLength;

  HeaderField() = default;
  ~HeaderField() { Clear(); }
  HeaderField(const HeaderField&) = delete;
  HeaderField& operator=(const HeaderField&) = delete;

  bool Holds(const nghttp2_rcbuf* name, const nghttp2_rcbuf* value) const {
    return name == name_buffer_ && value == value_buffer_;
  }
  void Assign(nghttp2_rcbuf* name, nghttp2_rcbuf* value, const MetadataKeys& keys);
  void IgnoreRepeats() { use_ = Use::kNone; }  // until the name or value changes
  void Clear();                                // releases the buffers

  std::string_view name() const;  // without the gateway's "grpc-metadata-"
  std::string_view value() const { return value_; }
  std::size_t size() const { return size_; }  // as SETTINGS_MAX_HEADER_LIST_SIZE counts it
  Use use() const { return use_; }
  std::size_t key() const { return key_; }  // with Use::kKey: its place
  std::uint32_t flags() const { return flags_; }
  // The block is malformed if it has one of these flags before this field.
  std::uint32_t conflicts() const { return conflicts_; }

 private:
  struct Rule;

  const Rule& Classify(std::string_view name, const MetadataKeys& keys);  // also sets key_

  nghttp2_rcbuf* name_buffer_ = nullptr;
  nghttp2_rcbuf* value_buffer_ = nullptr;
  const Rule* rule_ = nullptr;
  std::string_view value_;
  std::uint32_t size_ = 0;
  std::uint32_t flags_ = 0;
  std::uint32_t conflicts_ = 0;
  Use use_ = Use::kNone;
  std::uint8_t key_ = 0;
};

}  // namespace coppice::rpc
