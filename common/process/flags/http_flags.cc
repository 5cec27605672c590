#include "common/process/flags/http_flags.h"

#include <fmt/format.h>

#include <algorithm>
#include <string>

#include "common/process/flags/flag_values.h"

namespace coppice::process {
namespace {

struct PingFlag {
  std::string_view name;
  std::string_view shown_default;
  Micros if_zero;  // As in etcd, a negative duration counts as zero.
  Micros min;      // of the other values
  std::string_view help;
};

void AddPingFlag(CommandLine& line, const PingFlag& flag, Micros& out) {
  const auto parse = [&line, flag, &out](const std::string& given) -> std::string {
    const std::string_view text = TrimValue(given);
    const bool negative = text.starts_with('-');
    const std::optional<Micros> duration = ParseDurationOrNanos(text.substr(negative ? 1 : 0));
    if (!duration) return InvalidValue(given, "a duration such as 5s or 2h");
    // "1ns" is rounded down, but is not zero.
    if (negative || text.find_first_of("123456789") == std::string_view::npos) {
      out = flag.if_zero;
    } else if (*duration < kMillisecond && ParseNumberValue<std::uint64_t>(text)) {
      line.warnings().push_back(
          fmt::format("{0} has no effect: {1} would mean nanoseconds; add a unit, as in {1}s",
                      flag.name, text));
    } else {
      out = std::max(*duration, flag.min);
    }
    return {};
  };
  line.Parsed(flag.name, "DURATION", flag.help, parse, flag.shown_default);
}

}  // namespace

void AddConnectionFlags(CommandLine& line, rpc::ConnectionOptions& options) {
  AddPingFlag(line,
              {"--grpc-keepalive-min-time", "5s", options.ping_interval_min, 1,
               "Disconnect clients that keep pinging more often than this"},
              options.ping_interval_min);
  AddPingFlag(line,
              {"--grpc-keepalive-interval", "2h", 0, kSecond,
               "Ping a client that has been silent for this long, at least 1s; 0: never"},
              options.keepalive_interval);
  AddPingFlag(line,
              {"--grpc-keepalive-timeout", "20s", 0, 1,
               "Disconnect a client that does not answer a ping within this time; 0: never"},
              options.keepalive_timeout);
  line.Parsed("--max-concurrent-streams", "NUMBER",
              "Most calls in progress on one client connection; 0: limited only by memory",
              [&options](const std::string& text) -> std::string {
                const auto streams = ParseNumberValue<std::uint32_t>(text);
                if (!streams) return InvalidValue(text, "an integer from 0 to 4294967295");
                options.streams_cap = *streams == 0 ? UINT32_MAX : *streams;
                return {};
              });
}

void AddHttpFlags(CommandLine& line, rpc::HttpAccess& access) {
  line.Parsed(
      "--cors", "ORIGIN[,ORIGIN]",
      "Origins of the web pages that may send HTTP and WebSocket requests; others are refused",
      [&access](const std::string& list) { return std::string(access.SetOrigins(list).message()); },
      "*");
  line.Parsed(
      "--host-whitelist", "HOST[,HOST]",
      "Names and addresses accepted in the Host header of HTTP requests without TLS",
      [&access](const std::string& list) { return std::string(access.SetHosts(list).message()); },
      "*");
  line.Switch("--enable-grpc-gateway", access.serves_gateway,
              "Serve the JSON gateway and WebSocket; on unless set to false");
}

}  // namespace coppice::process
