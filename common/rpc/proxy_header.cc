#include "common/rpc/proxy_header.h"

#include <arpa/inet.h>

#include <array>
#include <charconv>
#include <string>
#include <vector>

#include "absl/strings/str_split.h"

namespace coppice::rpc {
namespace {

constexpr std::string_view kProxyV1Start = "PROXY ";
constexpr std::size_t kProxyV1BytesMax = 107;
constexpr std::string_view kProxyV2Start{"\r\n\r\n\0\r\nQUIT\n", 12};

Status BadProxyHeader(const std::string& fault) {
  return MakeStatus(StatusCode::kInvalidArgument, "its PROXY protocol header " + fault);
}

std::optional<io::Origin> ParseProxyEndpoint(bool v6, const std::string& host,
                                             std::string_view port) {
  std::array<char, 16> address{};
  std::uint16_t number = 0;
  const auto [end, error] = std::from_chars(port.begin(), port.end(), number);
  if (error != std::errc() || end != port.end() || host.find('\0') != std::string::npos ||
      inet_pton(v6 ? AF_INET6 : AF_INET, host.c_str(), address.data()) != 1) {
    return std::nullopt;
  }
  return io::Origin::FromBytes({address.data(), v6 ? 16U : 4U}, number);
}

// PROXY TCP4 SOURCE DESTINATION SOURCE-PORT DESTINATION-PORT
StatusOr<ProxyHeader> ParseProxyV1(std::string_view bytes) {
  const std::size_t end = bytes.substr(0, kProxyV1BytesMax).find('\n');
  if (end == std::string_view::npos && bytes.size() < kProxyV1BytesMax) return ProxyHeader();
  if (end == std::string_view::npos || bytes[end - 1] != '\r') {
    return BadProxyHeader("does not end with CRLF within 107 bytes");
  }
  const std::vector<std::string> words = absl::StrSplit(ToAbsl(bytes.substr(0, end - 1)), ' ');
  if (words[1] == "UNKNOWN") return ProxyHeader{end + 1};
  const bool v6 = words[1] == "TCP6";
  if (!v6 && words[1] != "TCP4") return BadProxyHeader("names an unknown protocol");
  if (words.size() != 6) return BadProxyHeader("does not have six fields");
  const std::optional<io::Origin> client = ParseProxyEndpoint(v6, words[2], words[4]);
  if (!client || !ParseProxyEndpoint(v6, words[3], words[5])) {
    return BadProxyHeader("has an invalid address or port");
  }
  return ProxyHeader{end + 1, client};
}

// The signature, version and command, family and transport, the length of the rest, and then the
// same four fields as in version 1.
StatusOr<ProxyHeader> ParseProxyV2(std::string_view bytes) {
  constexpr std::size_t kFixed = 16;
  constexpr std::uint8_t kLocal = 0x20, kProxy = 0x21, kTcp4 = 0x11, kTcp6 = 0x21;
  if (bytes.size() < kFixed) return ProxyHeader();
  const auto byte = [bytes](std::size_t at) { return static_cast<std::uint8_t>(bytes[at]); };
  const auto word = [byte](std::size_t at) {
    return static_cast<std::uint16_t>(byte(at) << 8 | byte(at + 1));
  };
  const std::uint8_t command = byte(12);
  const std::uint8_t protocol = byte(13);
  const std::size_t size = kFixed + word(14);
  if (command != kLocal && command != kProxy)
    return BadProxyHeader("has an unknown version or command");
  if (size > ProxyHeader::kBytesMax) return BadProxyHeader("is longer than 4096 bytes");
  if (bytes.size() < size) return ProxyHeader();
  if (command == kLocal) return ProxyHeader{size};
  if (protocol >> 4 > 3 || (protocol & 15) > 2) return BadProxyHeader("names an unknown protocol");
  if (protocol != kTcp4 && protocol != kTcp6) return ProxyHeader{size};
  const std::size_t width = protocol == kTcp4 ? 4 : 16;
  if (size < kFixed + 2 * width + 4) return BadProxyHeader("is too short for its addresses");
  return ProxyHeader{size,
                     io::Origin::FromBytes(bytes.substr(kFixed, width), word(kFixed + 2 * width))};
}

}  // namespace

StatusOr<ProxyHeader> ParseProxyHeader(std::string_view bytes) {
  if (bytes.starts_with(kProxyV1Start)) return ParseProxyV1(bytes);
  if (bytes.starts_with(kProxyV2Start)) return ParseProxyV2(bytes);
  if (kProxyV1Start.starts_with(bytes) || kProxyV2Start.starts_with(bytes)) return ProxyHeader();
  return BadProxyHeader("is missing");
}

bool BeginsProxyHeader(std::string_view bytes) {
  const auto begins = [bytes](std::string_view start, std::size_t size_min) {
    return bytes.size() >= size_min && start.starts_with(bytes.substr(0, start.size()));
  };
  return begins(kProxyV2Start, 1) || begins(kProxyV1Start, 3);
}

}  // namespace coppice::rpc
