#pragma once

#include <nghttp2/nghttp2.h>

#include <array>
#include <optional>
#include <string>
#include <string_view>

#include "common/base/time.h"
#include "common/rpc/server_core.h"

namespace coppice::rpc {

// The request headers of the stream whose header block is arriving: a connection has one at a time,
// for a block is never interleaved. The values that a handler may want go to `text`, which becomes
// the call's. Thread: the loop's.
class RequestHead {
 public:
  explicit RequestHead(ServerCore& core) : core_(core) {}
  ~RequestHead();
  RequestHead(const RequestHead&) = delete;
  RequestHead& operator=(const RequestHead&) = delete;

  void Clear();
  void Add(nghttp2_rcbuf* name, nghttp2_rcbuf* value, std::string& text);
  // Views into `text`, once the block is complete.
  void Resolve(const std::string& text, Metadata& metadata) const;

  const MethodSpec* method() const { return method_; }  // null: no such path
  std::string_view path() const { return path_; }       // only if there is no such path
  std::string_view http_method() const { return post_ ? std::string_view("POST") : other_method_; }
  std::string_view host() const { return host_; }  // only if the server checks hosts
  std::string_view origin() const { return origin_; }
  bool head() const { return std::string_view(other_method_) == "HEAD"; }
  bool post() const { return post_; }
  bool grpc() const { return grpc_; }
  // Whether any request on the connection came from grpc-go.
  bool seen_go() const { return seen_go_; }
  bool gzip() const { return encoding_ == Encoding::kGzip; }
  bool unknown_encoding() const { return encoding_ == Encoding::kOther; }
  bool too_large() const { return bytes_ > core_.options.header_list_bytes_max; }
  // So large that the rest is not worth decoding: a byte may stand for 4 KiB of it.
  bool beyond_answer() const { return bytes_ > 3 * core_.options.header_list_bytes_max; }
  bool bad_timeout() const { return bad_timeout_; }
  std::optional<Micros> timeout() const { return timeout_; }
  // Whether the connection's first user-agent header named tonic, Rust's gRPC library.
  bool from_tonic() const { return from_tonic_.value_or(false); }

 private:
  struct Field {
    std::size_t offset = 0;
    std::size_t size = 0;
  };
  // A path that the peer's HPACK table holds comes as the same buffer each time.
  struct KnownPath {
    nghttp2_rcbuf* buffer = nullptr;
    const MethodSpec* method = nullptr;
  };

  void AddPath(nghttp2_rcbuf* value);
  void AddHost(std::string_view value);
  void AddOwn(std::string_view name, std::string_view value, std::string& text);
  void AddGrpc(std::string_view name, std::string_view value, std::string& text);
  void AddCoppice(std::string_view name, std::string_view value, std::string& text);
  void Join(Field& field, std::string_view value, std::string& text);
  static void Keep(Field& field, std::string_view value, std::string& text);

  ServerCore& core_;
  std::array<KnownPath, 4> known_paths_;
  std::size_t next_known_ = 0;
  std::optional<bool> from_tonic_;

  const MethodSpec* method_ = nullptr;
  std::string path_;
  std::string other_method_;  // unless it is POST
  std::string host_;
  std::string origin_;
  std::size_t bytes_ = 0;
  bool post_ = false;
  bool grpc_ = false;
  bool seen_go_ = false;
  enum class Encoding : std::uint8_t { kIdentity, kGzip, kOther };
  Encoding encoding_ = Encoding::kIdentity;
  bool bad_timeout_ = false;
  bool has_leader_ = false;
  bool any_coppice_ = false;
  std::optional<Micros> timeout_;
  Field consistency_, max_staleness_, min_revision_, token_, authorization_, unknown_coppice_;
  Field traceparent_;
};

}  // namespace coppice::rpc
