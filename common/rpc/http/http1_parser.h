#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace coppice::rpc {

// Returns "Not Found" for 404.
std::string_view ReasonPhrase(int status);

struct Http1Request {
  // Returns the first value of a header, or an empty one. `name` is in lower case.
  std::string_view Header(std::string_view name) const;

  std::string method;
  std::string target;  // path and query
  std::string host;    // of an absolute target, otherwise the Host header
  std::vector<std::pair<std::string, std::string>> headers;  // names are in lower case
  std::string body;
  std::uint64_t content_length = 0;  // 0 if the body is chunked
  bool http10 = false;
  bool keep_alive = false;
  bool expects_continue = false;
  bool websocket = false;  // it asks for an upgrade to WebSocket
};

// Http1Parser parses one HTTP/1.0 or HTTP/1.1 request incrementally, with Boost.Beast. Only
// http1_parser.cc includes Beast's headers, which are slow to compile. Thread: its owner's.
class Http1Parser {
 public:
  // Limits the request line with the headers, and also each chunk header and the trailers.
  static constexpr std::size_t kHeadBytesMax = 16U << 10;

  enum class Result {
    kNeedMore,
    kHead,  // returned once: request() has everything but the body
    kComplete,
    kError,
  };
  struct Error {
    int status = 0;
    std::string message;
  };

  explicit Http1Parser(std::size_t body_bytes_max);
  ~Http1Parser();

  // Removes what it has parsed from `input`. The next call's input must begin with what is left.
  // Not to be called after kComplete or kError.
  Result Parse(std::string_view& input);

  const Http1Request& request() const;
  const Error& error() const;  // after kError
  std::size_t held_bytes() const;

 private:
  class Impl;
  const std::unique_ptr<Impl> impl_;
};

}  // namespace coppice::rpc
