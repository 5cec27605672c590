#include "proxy/grpc_proxy/flags.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdint>
#include <string>
#include <utility>

#include "common/process/flags/flag_values.h"
#include "common/process/flags/unsupported_flags.h"

namespace coppice::proxy {
namespace {

constexpr std::int64_t kResolverTtlMax = 9'000'000'000;  // etcd's limit for a lease
constexpr std::string_view kOwnHeartbeats = "peer connections have their own heartbeats";

// Other grpc-proxies would keep serving cached keys that this proxy has overwritten.
constexpr process::UnsupportedFlag kRefusedProxyFlags[] = {
    {"--experimental-leasing-prefix", "",
     "use read leases (coppicectl read-lease add) and a listener with ?consistency=leased"},
};

constexpr process::UnsupportedFlag kIgnoredProxyFlags[] = {
    {"--data-dir", "default.proxy", "a proxy keeps nothing on disk"},
    {"--dial-keepalive-time", "0s", kOwnHeartbeats},
    {"--dial-keepalive-timeout", "20s", kOwnHeartbeats},
    {"--enable-pprof", "false", "Go's profiler is not available; use perf"},
    {"--endpoints-auto-sync-interval", "0s", "a proxy always follows the cluster's list of nodes"},
    {"--experimental-enable-grpc-logging", "false",
     "use --warning-unary-request-duration or --enable-distributed-tracing"},
    {"--experimental-serializable-ordering", "false",
     "a proxy always repeats a read that is older than what its connection has read"},
    {"--insecure-discovery", "false", "the peer TLS flags decide which SRV records are used"},
    {"--insecure-skip-tls-verify", "false",
     "peer certificates are always verified, unless all nodes use --peer-auto-tls"},
    {"--max-recv-bytes", "0,2147483647", "responses are limited only by --memory-budget"},
    {"--permit-without-stream", "false", kOwnHeartbeats},
};

// These are read from GivenFlags, because their meaning depends on other flags.
constexpr std::string_view kTranslatedFlags[] = {
    "--advertise-client-url", "--cacert",       "--cert", "--endpoints", "--key", "--listen-addr",
    "--listen-cipher-suites", "--metrics-addr",
};

constexpr std::string_view kStreamLimitFlag = "--max-concurrent-streams";

// Unless the value is positive, grpc-proxy keeps the limit of etcd's Go client.
std::string TranslateSendLimit(const std::string& text) {
  return process::ParseNumberValue<std::int64_t>(text).value_or(1) > 0 ? text : "2MiB";
}

Status BadProxyFlags(std::string_view why) {
  return MakeStatus(StatusCode::kInvalidArgument, why);
}

// Calls `set` with the URL in `flag`, if that is given. `own` is Coppice's flag for the same thing.
template <typename Set>
Status TranslateAddress(const GivenFlags& given, std::string_view flag, std::string_view own,
                        const Set& set) {
  if (!given.Has(flag)) return OkStatus();
  if (given.Has(own)) {
    return BadProxyFlags(fmt::format("{} and {} are both set; remove one", flag, own));
  }
  COPPICE_ASSIGN_OR_RETURN(const api::Url url, given.ListenerUrl(flag, given.Value(flag)));
  set(url);
  return OkStatus();
}

}  // namespace

void AddGrpcProxyFlags(process::CommandLine& line, ProxyOptions& options) {
  line.Text("--namespace", options.key_namespace,
            "Prefix that is put before every key of a request, and removed from responses");
  line.Text("--resolver-prefix", options.resolver.prefix,
            "Key prefix under which this proxy registers for etcd's gRPC naming resolver");
  line.NumberIn<std::int64_t>("--resolver-ttl", options.resolver.ttl_s, 0, kResolverTtlMax,
                              "Seconds for which that registration outlives a failed proxy");
  line.Alias("--max-send-bytes", "--max-request-bytes", TranslateSendLimit);
  process::AddRefusedFlags(line, kRefusedProxyFlags);
  process::AddIgnoredFlags(line, kIgnoredProxyFlags);
  // grpc-proxy reads no variables, and these names may be set for other purposes. In particular,
  // a COPPICE_NAMESPACE that names a Kubernetes namespace must not hide all keys.
  for (const std::string_view flag : kTranslatedFlags) {
    line.Hidden(flag, [](const std::string&) { return std::string(); });
    line.ExcludeFromEnvironment(flag);
  }
  for (const char* flag : {"--namespace", "--max-send-bytes", "--experimental-leasing-prefix"}) {
    line.ExcludeFromEnvironment(flag);
  }
}

Status ApplyGrpcProxyFlags(const GivenFlags& given, ProxyOptions& options) {
  process::CommonFlags& flags = options.flags;
  COPPICE_RETURN_IF_ERROR(TranslateAddress(given, "--listen-addr", "--listen-client-urls",
                                           [&flags](const api::Url& url) {
                                             flags.listen_client_urls = {{url, {}}};
                                           }));
  COPPICE_RETURN_IF_ERROR(
      TranslateAddress(given, "--advertise-client-url", "--advertise-client-urls",
                       [&flags](const api::Url& url) { flags.advertise_client_urls = {url}; }));
  COPPICE_RETURN_IF_ERROR(
      TranslateAddress(given, "--metrics-addr", "--listen-metrics-urls",
                       [&flags](const api::Url& url) { flags.listen_metrics_urls = {url}; }));
  if (given.Has("--listen-cipher-suites")) {
    flags.tls.client.cipher_suites = process::SplitListValue(given.Value("--listen-cipher-suites"));
  }
  options.resolver.address = given.Value("--advertise-client-url");
  if (options.resolver.prefix.empty() != (options.resolver.ttl_s == 0)) {
    return BadProxyFlags("--resolver-prefix and a positive --resolver-ttl must be set together");
  }
  return OkStatus();
}

bool HasGrpcProxyAddress(const GivenFlags& given) {
  return given.Has("--listen-addr") || given.Has("--advertise-client-url") ||
         given.Has("--metrics-addr");
}

void IgnoreStreamLimit(const GivenFlags& given, process::CommandLine& line, ProxyOptions& options) {
  if (std::exchange(options.flags.client_connection.streams_cap, UINT32_MAX) == UINT32_MAX) return;
  line.Show(kStreamLimitFlag, [](const std::string&) { return "0"; });
  line.warnings().push_back(fmt::format(
      "{}={} has no effect, as in grpc-proxy; to apply it, leave out \"grpc-proxy start\", and "
      "replace --listen-addr, --advertise-client-url and --metrics-addr by Coppice's flags",
      kStreamLimitFlag, given.Value(kStreamLimitFlag)));
}

bool IsIgnoredGrpcProxyFlag(std::string_view flag) {
  return flag == kStreamLimitFlag ||
         std::ranges::count(kIgnoredProxyFlags, flag, &process::UnsupportedFlag::name) > 0;
}

}  // namespace coppice::proxy
