#include "common/process/flags/flags.h"

#include <absl/strings/str_join.h>
#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "common/api/advertised_urls.h"
#include "common/api/wire/validate.h"
#include "common/base/log.h"
#include "common/base/stray_text.h"
#include "common/base/version.h"
#include "common/io/settings_file.h"
#include "common/process/flags/auth_flags.h"
#include "common/process/flags/config_check.h"
#include "common/process/flags/flag_values.h"
#include "common/process/flags/help_sections.h"
#include "common/process/flags/limits_file.h"
#include "common/process/flags/limits_parser.h"
#include "common/process/flags/peer_trust.h"
#include "common/process/host.h"
#include "common/process/listen_check.h"
#include "common/replica/registry/registration.h"

namespace coppice::process {
namespace {

std::string ReadSecret(std::string_view flag, const std::string& path, std::string& out,
                       std::vector<std::string>& warnings) {
  StatusOr<std::string> contents = io::ReadSettingsFile(path);
  if (!contents.ok()) return std::string(MessageOf(contents.status()));
  out = *std::move(contents);
  while (out.ends_with('\n') || out.ends_with('\r')) out.pop_back();
  // These bytes are not stripped: every release must derive the same secret from the same file.
  if (const std::string stray = DescribeStrayCharacters(out); !stray.empty()) {
    warnings.push_back(
        fmt::format("{}: the secret in {} {}, and is used as it is; give every node the same file",
                    flag, path, stray));
  }
  return out.empty() ? path + " is empty; it must hold the secret that all processes share" : "";
}

// As in etcd: 0 is the default, and nothing is shorter than 100 ms. Its configuration files
// have a number of nanoseconds.
std::string ParseProgressInterval(const std::string& text, Micros& out) {
  const std::optional<Micros> interval = ParseDurationOrNanos(text);
  if (!interval) return InvalidValue(text, "a duration such as 5s");
  out = *interval == 0 ? CommonFlags().watch_progress_interval
                       : std::max(*interval, 100 * kMillisecond);
  return {};
}

std::string ParseHangTimeout(const std::string& text, Micros& out) {
  const std::optional<Micros> timeout = ParseDurationOrNanos(text);
  // Health checks fail after half of it, and an idle loop turns only once a second.
  if (!timeout || (*timeout != 0 && *timeout < 4 * kSecond)) {
    return InvalidValue(text, "0 or a duration of at least 4s");
  }
  out = *timeout;
  return {};
}

std::string ParseValueCache(const std::string& text, std::uint64_t& out) {
  if (text == "all") {
    out = UINT64_MAX;
    return {};
  }
  const std::uint64_t bytes = ParseSizeValue<std::uint64_t>(text).value_or(0);
  if (bytes == 0) return InvalidValue(text, "a positive size such as 8GiB, or \"all\"");
  out = bytes;
  return {};
}

std::string ParseZone(const std::string& text, std::string& out) {
  const std::string_view zone = TrimValue(text);
  if (!zone.empty() && !replica::IsZoneName(zone)) {
    return InvalidValue(text, fmt::format("a name of at most {} letters, digits, '-', '_' and '.'",
                                          replica::kZoneNameMax));
  }
  out = zone;
  return {};
}

// etcd has no upper bound on its request limits, so a value above ours is lowered, not refused.
template <typename T>
void AddRequestLimit(CommandLine& line, std::string_view flag, T& out, std::uint64_t max,
                     std::string_view help) {
  const bool is_size = flag.ends_with("-bytes");
  const auto parse = [&line, flag, &out, max, is_size](const std::string& text) -> std::string {
    const std::optional<std::uint64_t> given =
        is_size ? ParseSizeValue<std::uint64_t>(text) : ParseNumberValue<std::uint64_t>(text);
    const std::uint64_t value = given.value_or(0);
    if (value == 0) {
      return InvalidValue(text, is_size ? "a positive size such as 2MiB" : "a positive integer");
    }
    if (value > max) {
      line.warnings().push_back(
          fmt::format("{}={} is above the maximum; using {}", flag, value, max));
    }
    out = static_cast<T>(std::min(value, max));
    return {};
  };
  line.Parsed(flag, is_size ? "SIZE" : "NUMBER", help, parse, std::to_string(out));
  line.Show(flag, [&out](const std::string&) { return std::to_string(out); });
}

void AddPeerSecretFlags(CommandLine& line, CommonFlags& flags) {
  line.Parsed("--peer-secret-file", "FILE",
              "File with the shared secret that nodes use to authenticate each other",
              [&flags, &line](const std::string& path) {
                return ReadSecret("--peer-secret-file", path, flags.peer_secret, line.warnings());
              });
  line.Parsed("--peer-second-secret-file", "FILE",
              "File with another secret that is also accepted, while rotating the peer secret",
              [&flags, &line](const std::string& path) {
                return ReadSecret("--peer-second-secret-file", path, flags.second_peer_secret,
                                  line.warnings());
              });
  line.Switch("--peer-secret-optional", flags.peer_secret_optional,
              "Also connect with nodes that have no peer secret, while turning it on or off");
}

void AddLogFlags(CommandLine& line, CommonFlags& flags) {
  line.Parsed(
      "--log-level", "LEVEL", "debug, info, warn or error",
      [&flags](const std::string& text) -> std::string {
        if (ParseLogLevel(TrimValue(text), flags.log_level)) return {};
        return "\"" + text + "\" is not one of debug, info, warn, error";
      },
      "info");
  line.Parsed(
      "--log-format", "FORMAT", "json or text",
      [&flags](const std::string& text) -> std::string {
        if (ParseLogFormat(TrimValue(text), flags.log_format)) return {};
        return "\"" + text + "\" is not one of json, text";
      },
      "json");
  line.Parsed(
      "--log-outputs", "OUTPUT[,OUTPUT]", "stderr, stdout, or files to append the log to",
      [&flags](const std::string& text) {
        flags.log_outputs = SplitListValue(text);
        return std::string();
      },
      "stderr");
  line.Hidden("--debug", BoolParser([&flags](bool debug) {
                if (debug) flags.log_level = LogLevel::kDebug;
              }));
}

struct PingFlag {
  std::string_view name;
  std::string_view shown_default;
  Micros if_zero;  // As in etcd, a negative duration counts as zero.
  Micros min;      // of the other values
  std::string_view help;
};

void AddPingFlag(CommandLine& line, const PingFlag& flag, Micros& out) {
  const auto parse = [flag, &out](const std::string& given) -> std::string {
    const std::string_view text = TrimValue(given);
    const bool negative = text.starts_with('-');
    const std::optional<Micros> duration = ParseDurationOrNanos(text.substr(negative ? 1 : 0));
    if (!duration) return InvalidValue(given, "a duration such as 5s or 2h");
    if (negative || *duration == 0) {
      out = flag.if_zero;
    } else {
      out = std::max(*duration, flag.min);
    }
    return {};
  };
  line.Parsed(flag.name, "DURATION", flag.help, parse, flag.shown_default);
}

void AddAgeFlag(CommandLine& line, std::string_view flag, Micros& out, std::string_view help) {
  line.Parsed(flag, "DURATION", help, [&out](const std::string& text) -> std::string {
    const std::optional<Micros> age = ParseDurationOrNanos(text);
    if (!age || (*age != 0 && *age < kSecond) || *age > kSecond * 3600 * 8760) {
      return InvalidValue(text, "0 or a duration from 1s to 8760h, such as 2m");
    }
    out = *age;
    return {};
  });
}

void AddConnectionFlags(CommandLine& line, rpc::ConnectionOptions& options) {
  AddAgeFlag(line, "--max-connection-age", options.age_max,
             "Ask clients to reconnect after about this long, to spread them behind a load "
             "balancer (default: never)");
  AddAgeFlag(line, "--max-connection-age-grace", options.age_grace,
             "End the streams that remain this long after --max-connection-age (default: never)");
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
      "Origins of the web pages that may send HTTP and WebSocket requests, or * for all",
      [&access](const std::string& list) { return std::string(access.SetOrigins(list).message()); },
      "the node's own and localhost");
  line.Parsed(
      "--host-whitelist", "HOST[,HOST]",
      "Names and addresses accepted in the Host header of HTTP requests without TLS",
      [&access](const std::string& list) { return std::string(access.SetHosts(list).message()); },
      "*");
  line.Switch("--enable-grpc-gateway", access.serves_gateway,
              "Serve the JSON gateway and WebSocket; on unless set to false");
}

void AddListenUrls(CommandLine& line, std::string_view flag, std::vector<api::ListenUrl>& out,
                   std::string_view help) {
  std::vector<std::string> defaults;
  defaults.reserve(out.size());
  for (const api::ListenUrl& listener : out) defaults.push_back(listener.url.ToString());
  const auto parse = [flag, &out, &line](const std::string& text) -> std::string {
    std::vector<std::string> warnings;
    auto urls = api::ParseListenUrls(flag, text, &warnings);
    if (!urls.ok()) return WithoutFlag(urls.status(), flag);
    for (const std::string& warning : warnings) {
      line.warnings().push_back(fmt::format("{}: {}", flag, warning));
    }
    out = *std::move(urls);
    return {};
  };
  line.Parsed(flag, "URL[?consistency=..&namespace=..&..][,URL]", help, parse,
              absl::StrJoin(defaults, ","));
  // A proxy's --listen-addr replaces the default.
  line.Show(flag, [&out, standard = absl::StrJoin(defaults, ",")](const std::string& given) {
    return given == standard && out.size() == 1 ? out.front().url.ToString() : given;
  });
}

std::string ParseNetworks(const std::string& text, std::vector<load::Network>& out) {
  out.clear();
  for (const std::string& item : SplitListValue(text)) {
    const std::optional<load::Network> network = ParseNetwork(item);
    if (!network) return InvalidValue(item, "an IP address or a CIDR network");
    out.push_back(*network);
  }
  return {};
}

Status CheckProxyProtocol(const ListenFlags& flags) {
  if (flags.proxy_protocol_urls.empty() != flags.proxy_protocol_networks.empty()) {
    return MakeStatus(
        StatusCode::kInvalidArgument,
        "--listen-proxy-protocol-urls and --proxy-protocol-trusted-networks must be set together");
  }
  for (const api::ListenUrl& listen : flags.proxy_protocol_urls) {
    if (io::SocketPathOf(listen.url.host).empty()) continue;
    return MakeStatus(
        StatusCode::kInvalidArgument,
        "--listen-proxy-protocol-urls: a Unix socket has no network to trust; use TCP");
  }
  return OkStatus();
}

void AddListenFlags(CommandLine& line, ListenFlags& flags) {
  AddListenUrls(line, "--listen-proxy-protocol-urls", flags.proxy_protocol_urls,
                "Further client URLs, for load balancers that send a PROXY protocol header");
  line.Parsed("--proxy-protocol-trusted-networks", "CIDR[,CIDR]",
              "Load balancers that may connect to --listen-proxy-protocol-urls",
              [&flags](const std::string& text) {
                return ParseNetworks(text, flags.proxy_protocol_networks);
              });
  AddListenUrls(line, "--listen-client-http-urls", flags.client_http_urls,
                "Addresses that serve the JSON gateway, /health and /metrics, but not gRPC");
  line.Switch("--socket-reuse-port", flags.sockets.reuse_port,
              "Set SO_REUSEPORT, which lets several processes listen on one port");
  line.Switch("--socket-reuse-address", flags.reuse_address,
              "Set SO_REUSEADDR; listeners have it without this flag too");
  line.Switch("--ui-allow-anonymous", flags.ui_allow_anonymous,
              "Show the status page's data without a login while authentication is enabled");
  line.Switch("--ui-show-names", flags.ui_show_names,
              "Show key prefixes and client addresses on the status page without authentication");
}

// As in etcd, 0 keeps the default.
void AddWarningFlag(CommandLine& line, std::string_view flag, Micros& out, std::string_view help) {
  line.Parsed(
      flag, "DURATION", help,
      [&out, standard = out](const std::string& text) -> std::string {
        const std::optional<Micros> duration = ParseDurationOrNanos(text);
        if (!duration) return InvalidValue(text, "a duration such as 300ms");
        out = *duration == 0 ? standard : *duration;
        return {};
      },
      std::to_string(out / kMillisecond) + "ms");
}

void AddLoadFlags(CommandLine& line, load::Settings& settings) {
  AddWarningFlag(line, "--warning-apply-duration", settings.slow_work,
                 "Log a request that takes this long to read or apply");
  AddWarningFlag(line, "--warning-unary-request-duration", settings.slow_request,
                 "Log a request that takes this long in all");
  line.NumberIn("--top-prefix-depth", settings.prefix_depth, 1, 16,
                "Slashes that end a key prefix in `coppicectl top`; use the same on all nodes");
  AddLimitsFlag(line, settings);
}

}  // namespace

void BeginLog(const CommonFlags& flags) {
  SetUpLogging(flags.log_level, flags.log_format);
  SetLogOutputs(flags.log_outputs);
  for (const std::string& warning : flags.warnings) COPPICE_LOG(kWarn, "{}", warning);
  for (const std::string& warning : NamespaceWarnings(flags)) COPPICE_LOG(kWarn, "{}", warning);
  if (flags.limits.txn_ops_max > api::Limits().txn_ops_max) {
    COPPICE_LOG(kInfo, "transactions are limited to {}", DescribeTxnLimits(flags));
  }
}

void AddCommonFlags(CommandLine& line, CommonFlags& flags) {
  line.Version(BuildVersion());
  line.GroupHelp(ServerHelpPlace);
  line.Text("--name", flags.name, "Name of this node, unique in its cluster");
  line.ParsedText(
      "--zone", "NAME", "Zone or region of this node; nodes prefer peers in their own zone",
      [&flags](const std::string& text) { return ParseZone(text, flags.zone); }, "");
  line.UseConfigFile();
  AddListenUrls(
      line, "--listen-client-urls", flags.listen_client_urls,
      "URLs to serve clients on; each may set a default read consistency and a namespace");
  line.Urls("--advertise-client-urls", flags.advertise_client_urls,
            "Client URLs to publish in the member list (default: --listen-client-urls)");
  line.Urls("--listen-metrics-urls", flags.listen_metrics_urls,
            "Addresses of /metrics, /health, /livez, /readyz and /version");
  line.NumberIn("--threads", flags.threads, 1, kThreadsMax,
                "Threads; by default one on two CPUs or fewer, else one for each CPU, up to 64");
  line.BytesIn(
      "--memory-limit", flags.memory_limit, std::uint64_t{0}, std::uint64_t{1} << 50,
      "Memory for the whole process (default: the cgroup's limit, or the machine's memory)");
  line.BytesIn("--memory-budget", flags.memory_budget, std::size_t{1} << 20, SIZE_MAX / 2,
               "Most bytes held for client requests and replies (default: 25% of --memory-limit)");
  AddRequestLimit(line, "--max-request-bytes", flags.limits.request_bytes_max, 32U << 20,
                  "Largest write request, up to 32 MiB; use the same value on all nodes");
  AddRequestLimit(
      line, "--max-txn-ops", flags.limits.txn_ops_max, api::kTxnOpsCeiling,
      "Most operations in a transaction, up to 125000; use the same value on all nodes");
  line.Duration("--shutdown-delay", flags.shutdown_delay,
                "How long to keep serving after SIGTERM while /readyz fails, so that load "
                "balancers can move clients away");
  line.Parsed(
      "--hang-timeout", "DURATION",
      "Exit when a thread has work but makes no progress for this long; 0 never exits",
      [&flags](const std::string& text) { return ParseHangTimeout(text, flags.hang_timeout); },
      "2m");
  line.Parsed(
      "--watch-progress-notify-interval", "DURATION",
      "Interval between progress notifications on idle watches that request them",
      [&flags](const std::string& text) {
        return ParseProgressInterval(text, flags.watch_progress_interval);
      },
      "10m");
  AddPeerSecretFlags(line, flags);
  flags.tls.Add(line);
  AddAuthFlags(line, flags.auth);
  AddHttpFlags(line, flags.http_access);
  AddConnectionFlags(line, flags.client_connection);
  AddListenFlags(line, flags.listen);
  flags.tracing.Add(line);
  AddLoadFlags(line, flags.load);
  AddLogFlags(line, flags);
}

void AddStoreFlags(CommandLine& line, CommonFlags& flags) {
  line.Parsed(
      "--value-cache-bytes", "SIZE|all",
      "Memory for caching current values (default: up to 40% of --memory-limit)",
      [&flags](const std::string& text) { return ParseValueCache(text, flags.value_cache); });
  line.BytesIn("--snapshot-rate-bytes", flags.snapshot_rate, std::uint64_t{1} << 20,
               std::uint64_t{1} << 40,
               "Rate limit for fetching a snapshot from another node, in bytes per second");
  line.Choice("--write-pipeline", flags.write_pipeline, {"auto", "always", "never"},
              "When writes are applied, stored and sent on threads of their own; auto: under load, "
              "with 4 or more threads");
  line.Switch("--auth-allow-unverified-peers", flags.allow_unverified_peers,
              "With authentication enabled, admit learners and proxies that have no peer secret or "
              "certificate; they get full access");
}

Status OpenTls(CommonFlags& flags, const std::vector<api::Url>& peers) {
  std::vector<api::Url> clients = flags.listen_metrics_urls;
  for (const api::ListenUrl& listen : flags.listen_client_urls) clients.push_back(listen.url);
  for (const auto& listen : flags.listen.client_http_urls) clients.push_back(listen.url);
  for (const auto& listen : flags.listen.proxy_protocol_urls) clients.push_back(listen.url);
  COPPICE_RETURN_IF_ERROR(CheckProxyProtocol(flags.listen));
  COPPICE_RETURN_IF_ERROR(
      api::CheckAdvertisedUrls(flags.advertise_client_urls, flags.listen_client_urls));
  COPPICE_RETURN_IF_ERROR(flags.tls.Open(clients, peers, flags.warnings));
  COPPICE_RETURN_IF_ERROR(CheckPeerCa(flags));
  WarnOfSharedCa(flags, flags.warnings);
  return CheckSecretTransition(flags, flags.warnings);
}

io::TransportOptions PeerTransport(const CommonFlags& flags, const io::Hello& hello) {
  io::TransportOptions options;
  options.hello = hello;
  options.peer_secret = flags.peer_secret;
  options.second_peer_secret = flags.second_peer_secret;
  options.peer_secret_optional = flags.peer_secret_optional;
  options.listen = flags.listen.sockets;
  options.filter = flags.tls.peer_filter;
  options.accepts_plain = flags.tls.peer_is_optional;
  options.dials_plain = flags.tls.peer_urls_are_plain;
  options.peers_are_certified = VerifiesPeerCertificates(flags);
  return options;
}

std::vector<std::string> AdvertisedUrls(const std::vector<api::Url>& advertised,
                                        const std::vector<api::Url>& listening,
                                        std::string_view local_host) {
  std::vector<std::string> out;
  for (api::Url url : advertised.empty() ? listening : advertised) {
    if (url.Wildcard() && !local_host.empty()) {
      url.host = io::SocketPathOf(local_host).empty() ? local_host : "localhost";
    }
    out.push_back(url.ToString());
  }
  return out;
}

}  // namespace coppice::process
