#include "common/rpc/proxy_header.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "absl/strings/escaping.h"

namespace coppice::rpc {
namespace {

std::string ProxyV2(const std::string& hex) {
  return absl::HexStringToBytes("0d0a0d0a000d0a515549540a" + hex);
}

TEST(ProxyHeader, NamesTheClientOnceCompleteAndLeavesWhatFollows) {
  const std::string v6 = "fd000000000000000000000000000087";
  const std::pair<std::string, std::string> cases[] = {
      {"PROXY TCP4 192.0.2.200 10.0.0.1 65535 2379\r\n", "192.0.2.200:65535"},
      {"PROXY TCP6 fd00::87 ::1 5 2379\r\n", "[fd00::87]:5"},
      {"PROXY TCP6 ::ffff:192.0.2.1 ::1 5 2379\r\n", "192.0.2.1:5"},
      {"PROXY UNKNOWN\r\n", ""},
      {"PROXY UNKNOWN ::1 ::1 1 2\r\n", ""},
      {ProxyV2("2111000cc00002c80a000001ff01094b"), "192.0.2.200:65281"},
      {ProxyV2("21210028" + v6 + v6 + "0005094b04000100"), "[fd00::87]:5"},
      {ProxyV2("20000000"), ""},
      {ProxyV2("2011000cc00002c80a000001ff01094b"), ""},
      {ProxyV2("213100d8") + std::string(216, '\0'), ""},
  };
  for (const auto& [bytes, client] : cases) {
    SCOPED_TRACE(absl::CEscape(bytes));
    for (std::size_t size = 0; size < bytes.size(); ++size) {
      EXPECT_EQ(ParseProxyHeader(bytes.substr(0, size)).value().size, 0U);
    }
    const ProxyHeader header = ParseProxyHeader(bytes + "GET / HTTP/1.0\r\n").value();
    EXPECT_EQ(header.size, bytes.size());
    EXPECT_EQ(header.client ? header.client->ToString() : "", client);
  }
}

TEST(ProxyHeader, NamesTheFault) {
  const std::pair<std::string, std::string> cases[] = {
      {"PRI", "is missing"},
      {"\x16", "is missing"},
      {"PROXY \n", "CRLF"},
      {"PROXY " + std::string(101, 'x'), "CRLF"},
      {"PROXY \r\n", "unknown protocol"},
      {"PROXY TCP4 1.2.3.4 1.2.3.4 1\r\n", "six fields"},
      {"PROXY TCP4 ::1 ::1 1 2\r\n", "invalid address"},
      {"PROXY TCP4 1.2.3.4 1.2.3.4 65536 2\r\n", "or port"},
      {"PROXY TCP4 1.2.3.4 1.2.3.4 1 -2\r\n", "or port"},
      {ProxyV2("31110000"), "unknown version"},
      {ProxyV2("21410000"), "unknown protocol"},
      {ProxyV2("2111ffff"), "longer than"},
      {ProxyV2("2121000cc00002c80a000001ff01094b"), "too short"},
  };
  for (const auto& [bytes, fault] : cases) {
    EXPECT_THAT(ParseProxyHeader(bytes).status().ToString(), testing::HasSubstr(fault));
  }
}

}  // namespace
}  // namespace coppice::rpc
