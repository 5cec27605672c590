#include "proxy/flags.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdint>
#include <cstdio>
#include <string_view>

#include "common/api/metadata.h"
#include "common/io/cgroup.h"
#include "common/process/flags/config_check.h"
#include "common/process/flags/memory_flags.h"
#include "proxy/grpc_proxy/equivalent_commands.h"
#include "proxy/grpc_proxy/flags.h"

namespace coppice::proxy {
namespace {

constexpr std::size_t kWatchBufferUnset = SIZE_MAX;

Status ResolveProxyMemory(ProxyOptions& options) {
  process::CommonFlags& flags = options.flags;
  COPPICE_RETURN_IF_ERROR(process::ResolveMemory(flags, NodeRole::kProxy, io::UsableMemory()));
  const MemoryPlan& plan = flags.memory;
  std::size_t& watch_bytes = options.watch_buffer_bytes;
  options.watch_buffer_follows_limit = watch_bytes == kWatchBufferUnset;
  if (options.watch_buffer_follows_limit) watch_bytes = plan.watch_bytes;
  const std::uint64_t room = plan.flags.limit / 4 * 3;
  if (watch_bytes > room || plan.client_bytes > room - watch_bytes) {
    flags.warnings.push_back(fmt::format(
        "--memory-budget and --watch-buffer-bytes do not fit in the memory limit of {}: "
        "together they should be at most {}",
        FormatMiB(plan.flags.limit), FormatMiB(room)));
  }
  return OkStatus();
}

Status EncloseListeners(std::string_view key_namespace, process::CommonFlags& flags) {
  for (auto* urls : {&flags.listen_client_urls, &flags.listen.proxy_protocol_urls,
                     &flags.listen.client_http_urls}) {
    for (api::ListenUrl& listen : *urls) {
      const Status enclosed = api::EncloseInNamespace(key_namespace, listen.default_consistency);
      if (!enclosed.ok()) return Annotate(enclosed, "--namespace");
    }
  }
  return OkStatus();
}

// Whether the command line expects the proxy to connect to etcd's client port.
bool NamesClientPort(const GivenFlags& given, bool as_grpc_proxy) {
  return given.Has("--endpoints") || given.HasEtcdCredentials() ||
         (as_grpc_proxy && !given.Has("--upstream") && !given.Has("--discovery-srv"));
}

int RefuseClientPort(const GivenFlags& given) {
  const StatusOr<std::string> commands = EquivalentCommands(given);
  if (!commands.ok()) return process::FlagError(commands.status());
  const int code = process::FlagError(
      MakeStatus(StatusCode::kInvalidArgument,
                 "coppice-proxy connects to the peer port of Coppice nodes, so grpc-proxy's "
                 "--endpoints, --cert, --key and --cacert do not carry over"));
  std::fputs(commands->c_str(), stderr);
  return code;
}

}  // namespace

std::optional<int> ParseFlags(int argc, const char* const* argv, ProxyOptions& options) {
  process::CommandLine line(
      "Stateless proxy of a Coppice cluster: routes each request to the leader or a learner, "
      "depending on the consistency it requires",
      "coppice-proxy");
  process::AddCommonFlags(line, options.flags);
  line.Urls("--upstream", options.upstreams,
            "Peer addresses of voters or learners; the others are found through these");
  options.srv.Add(line, "--upstream");
  line.Bytes("--watch-buffer-bytes", options.watch_buffer_bytes,
             "Memory for recent watch events; older events are fetched from a learner (default: "
             "25% of --memory-limit, at most 256 MiB)");
  options.watch_buffer_bytes = kWatchBufferUnset;
  std::int64_t election_ms = options.election_timeout / kMillisecond;
  line.NumberIn<std::int64_t>("--election-timeout", election_ms, 5, 600'000,
                              "The voters' election timeout in milliseconds; streams that require "
                              "a leader end after three of them without one");
  line.NumberIn<std::size_t>(
      "--connections-per-thread", options.connections_per_thread, 1, 1'000'000,
      "Client connections that a thread gets before the next one is used; 1 spreads them evenly");
  AddGrpcProxyFlags(line, options);
  line.UseEnvironment({"COPPICE"});
  const bool as_grpc_proxy =
      argc > 2 && std::string_view(argv[1]) == "grpc-proxy" && std::string_view(argv[2]) == "start";
  const int skipped = as_grpc_proxy ? 2 : 0;
  if (const auto code = line.Parse(argc - skipped, argv + skipped)) return code;
  const GivenFlags given(line.settings());
  if (const Status applied = ApplyGrpcProxyFlags(given, options); !applied.ok()) {
    return process::FlagError(applied);
  }
  if (NamesClientPort(given, as_grpc_proxy)) return RefuseClientPort(given);
  if (const Status enclosed = EncloseListeners(options.key_namespace, options.flags);
      !enclosed.ok()) {
    return process::FlagError(enclosed);
  }
  if (as_grpc_proxy || HasGrpcProxyAddress(given)) IgnoreStreamLimit(given, line, options);
  options.flags.warnings = std::move(line.warnings());
  options.election_timeout = std::max(election_ms * kMillisecond, kSecond);
  for (const api::Url& url : options.upstreams) {
    if (url.Wildcard() || url.AnyPort()) {
      return process::FlagError(MakeStatus(
          StatusCode::kInvalidArgument,
          "--upstream: \"" + url.ToString() + "\": not an address that can be connected to"));
    }
  }
  if (const Status memory = ResolveProxyMemory(options); !memory.ok()) {
    return process::FlagError(memory);
  }
  if (const Status tracing = options.flags.tracing.Check(); !tracing.ok()) {
    return process::FlagError(tracing);
  }
  const Status tls =
      process::OpenTlsForUpstreams(options.flags, options.srv, options.upstreams, {});
  if (!tls.ok()) return process::FlagError(tls);
  return process::FinishParsing(line, options.flags, NodeRole::kProxy, {});
}

}  // namespace coppice::proxy
