#include "common/rpc/http/websocket_handshake.h"

#include <openssl/sha.h>

#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/escaping.h"
#include "absl/strings/str_split.h"
#include "absl/strings/strip.h"
#include "common/base/check.h"

namespace coppice::rpc {
namespace {

std::string WebSocketAcceptValue(std::string_view key) {
  const std::string input = std::string(key) + "258EAFA5-E914-47DA-95CA-C5AB0DC85B11";
  unsigned char digest[SHA_DIGEST_LENGTH] = {};
  const unsigned char* const done =
      SHA1(reinterpret_cast<const unsigned char*>(input.data()), input.size(), digest);
  COPPICE_CHECK(done != nullptr, "OpenSSL provides SHA-1");
  return absl::Base64Escape({reinterpret_cast<const char*>(digest), sizeof(digest)});
}

}  // namespace

Status AcceptWebSocket(const Http1Request& request, PlainCall::Fields& headers,
                       std::string& token) {
  const std::string_view key = request.Header("sec-websocket-key");
  if (key.empty() || request.Header("sec-websocket-version") != "13") {
    headers.emplace_back("Sec-WebSocket-Version", "13");
    return MakeStatus(
        StatusCode::kInvalidArgument,
        "a WebSocket handshake needs Sec-WebSocket-Key and Sec-WebSocket-Version: 13");
  }
  headers.emplace_back("Upgrade", "websocket");
  headers.emplace_back("Connection", "Upgrade");
  headers.emplace_back("Sec-WebSocket-Accept", WebSocketAcceptValue(key));
  const std::pair<absl::string_view, absl::string_view> protocols =
      absl::StrSplit(ToAbsl(request.Header("sec-websocket-protocol")), ',');
  if (absl::StripAsciiWhitespace(protocols.first) == "Bearer") {
    headers.emplace_back("Sec-WebSocket-Protocol", "Bearer");
    if (token.empty()) token = FromAbsl(absl::StripAsciiWhitespace(protocols.second));
  }
  return OkStatus();
}

std::string_view TokenCookie(const Http1Request& request) {
  for (const auto& [name, cookies] : request.headers) {
    if (name != "cookie") continue;
    for (const absl::string_view cookie : absl::StrSplit(cookies, ';')) {
      absl::string_view value = absl::StripAsciiWhitespace(cookie);
      if (!absl::ConsumePrefix(&value, "token=")) continue;
      // The value may be in double quotes (RFC 6265, section 4.1.1).
      const bool quoted = value.size() >= 2 && value.front() == '"' && value.back() == '"';
      return FromAbsl(quoted ? value.substr(1, value.size() - 2) : value);
    }
  }
  return {};
}

}  // namespace coppice::rpc
