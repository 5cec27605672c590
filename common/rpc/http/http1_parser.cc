#include "common/rpc/http/http1_parser.h"

#include <fmt/format.h>

#include <algorithm>
#include <boost/beast/http/basic_parser.hpp>
#include <boost/beast/http/error.hpp>
#include <boost/beast/http/rfc7230.hpp>
#include <boost/beast/http/status.hpp>
#include <cstdint>

#include "absl/strings/ascii.h"

namespace coppice::rpc {

namespace beast = boost::beast;

std::string_view ReasonPhrase(int status) {
  if (status == 499) return "Client Closed Request";  // gRPC's Canceled; not registered with IANA
  const beast::string_view phrase =
      beast::http::obsolete_reason(beast::http::int_to_status(static_cast<unsigned>(status)));
  return {phrase.data(), phrase.size()};
}

std::string_view Http1Request::Header(std::string_view name) const {
  for (const auto& [key, value] : headers) {
    if (key == name) return value;
  }
  return {};
}

class Http1Parser::Impl final : public beast::http::basic_parser<true> {
 public:
  explicit Impl(std::size_t body_bytes_max) : body_bytes_max_(body_bytes_max) {
    header_limit(kHeadBytesMax);
    // Beast would refuse a long body before the caller has seen the head; see CheckBodySize.
    body_limit(UINT64_MAX);
  }

  // Beast's own limit applies to each call, not to the whole head.
  Result ParseHead(std::string_view& input) {
    const std::size_t before = input.size();
    const bool progress = Put(input);
    head_bytes += before - input.size();
    if (head_bytes + (progress ? 0 : input.size()) > kHeadBytesMax) FailHeadLimit();
    if (failure.status != 0) return Result::kError;
    return progress ? Result::kHead : Result::kNeedMore;
  }

  Result ParseBody(std::string_view& input) {
    // The rest of a chunked body is never shorter, and Beast 1.74 asserts this of a last chunk.
    const std::size_t input_min = chunked() ? std::string_view("0\r\n\r\n").size() : 1;
    CheckBodySize(request.content_length);
    while (failure.status == 0 && !is_done() && input.size() >= input_min) {
      if (!Put(input)) break;
    }
    if (!is_done() && input.size() > kHeadBytesMax) FailHeadLimit();
    if (failure.status != 0) return Result::kError;
    return is_done() ? Result::kComplete : Result::kNeedMore;
  }

  Http1Request request;
  Error failure;
  std::size_t head_bytes = 0;

 private:
  using Text = beast::string_view;
  using Code = beast::error_code;

  // Returns false if Beast needs more input or has found an error.
  bool Put(std::string_view& input) {
    Code code;
    input.remove_prefix(put(boost::asio::const_buffer(input.data(), input.size()), code));
    if (code == beast::http::error::header_limit) {
      FailHeadLimit();
    } else if (code && code != beast::http::error::need_more) {
      Fail(400, "malformed HTTP request: " + code.message());
    }
    return !code;
  }

  void Fail(int status, std::string message) {
    if (failure.status == 0) failure = {status, std::move(message)};
  }
  void FailHeadLimit() {
    Fail(431, fmt::format("request headers are larger than {} bytes", kHeadBytesMax));
  }
  void CheckBodySize(std::uint64_t bytes) {
    if (bytes <= body_bytes_max_) return;
    Fail(413, fmt::format("request body is larger than {} bytes", body_bytes_max_));
  }

  // The host of an absolute target overrides the Host header (RFC 9112, section 3.2.2).
  void ResolveAbsoluteTarget() {
    std::string& target = request.target;
    if (!target.starts_with("http://") && !target.starts_with("https://")) return;
    target.erase(0, target.find("//") + 2);
    request.host = target.substr(0, target.find_first_of("/?"));
    target.erase(0, request.host.size());
  }

  void on_request_impl(beast::http::verb /*verb*/, Text method, Text target, int version,
                       Code& /*code*/) override {
    request.method = std::string(method);
    request.target = std::string(target);
    request.http10 = version == 10;
  }

  // Only newer versions of Beast have this callback, hence no `override`.
  // NOLINTNEXTLINE(readability-identifier-naming)
  void on_trailer_field_impl(beast::http::field /*field*/, Text /*name*/, Text /*value*/,
                             Code& /*code*/) {}

  void on_field_impl(beast::http::field field, Text name, Text value, Code& /*code*/) override {
    using Field = beast::http::field;
    if (is_header_done()) return;  // trailers are ignored
    std::string key = absl::AsciiStrToLower({name.data(), name.size()});
    if ((field == Field::host && std::exchange(has_host_, true)) ||
        (field == Field::origin && std::exchange(has_origin_, true))) {
      Fail(400, fmt::format("malformed HTTP request: more than one {} header", key));
    } else if (field == Field::transfer_encoding && !beast::iequals(value, "chunked")) {
      Fail(501, "unsupported Transfer-Encoding: use chunked, or Content-Length");
    } else if (field == Field::expect) {
      request.expects_continue = !request.http10 && beast::iequals(value, "100-continue");
    } else if (field == Field::upgrade && beast::http::token_list(value).exists("websocket")) {
      request.websocket = true;
    }
    request.headers.emplace_back(std::move(key), std::string(value));
  }

  void on_header_impl(Code& /*code*/) override {
    request.host = request.Header("host");
    ResolveAbsoluteTarget();
    request.keep_alive = keep_alive();
    request.websocket = request.websocket && upgrade();
    request.content_length = content_length().value_or(0);
  }

  void on_chunk_header_impl(std::uint64_t size, Text /*extensions*/, Code& /*code*/) override {
    CheckBodySize(std::max(size, request.body.size() + size));  // the sum may wrap around
  }
  std::size_t on_body_impl(Text bytes, Code& /*code*/) override {
    request.body.append(bytes.data(), bytes.size());
    return bytes.size();
  }
  std::size_t on_chunk_body_impl(std::uint64_t /*remain*/, Text bytes, Code& code) override {
    return on_body_impl(bytes, code);
  }

  void on_response_impl(int /*status*/, Text /*reason*/, int /*version*/, Code& /*code*/) override {
  }
  void on_body_init_impl(const boost::optional<std::uint64_t>& /*size*/, Code& /*code*/) override {}
  void on_finish_impl(Code& /*code*/) override {}

  const std::size_t body_bytes_max_;
  bool has_host_ = false;
  bool has_origin_ = false;
};

Http1Parser::Http1Parser(std::size_t body_bytes_max)
    : impl_(std::make_unique<Impl>(body_bytes_max)) {}

Http1Parser::~Http1Parser() = default;

Http1Parser::Result Http1Parser::Parse(std::string_view& input) {
  return impl_->is_header_done() ? impl_->ParseBody(input) : impl_->ParseHead(input);
}

const Http1Request& Http1Parser::request() const {
  return impl_->request;
}

const Http1Parser::Error& Http1Parser::error() const {
  return impl_->failure;
}

std::size_t Http1Parser::held_bytes() const {
  return sizeof(Impl) + impl_->head_bytes + request().body.size() +
         request().headers.capacity() * 2 * sizeof(std::string);
}

}  // namespace coppice::rpc
