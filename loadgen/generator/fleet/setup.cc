#include "loadgen/generator/fleet/setup.h"

#include <fmt/format.h>
#include <sys/resource.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <fstream>

#include "loadgen/generator/login.h"
#include "loadgen/generator/probe.h"

namespace coppice::loadgen {
namespace {

constexpr std::uint64_t kConfigKeysDefault = 10;
constexpr std::uint64_t kConfigKeysMax = 10'000;
constexpr std::size_t kOtherFiles = 32;

Status RaiseFileLimit(std::size_t agents) {
  rlimit files{};
  if (getrlimit(RLIMIT_NOFILE, &files) != 0) return OkStatus();
  const rlimit raised{files.rlim_max, files.rlim_max};
  if (setrlimit(RLIMIT_NOFILE, &raised) == 0) files = raised;
  if (agents + kOtherFiles <= files.rlim_cur) return OkStatus();
  return MakeStatus(StatusCode::kResourceExhausted,
                    fmt::format("{} agents need {} open files, but the limit is {} (ulimit -Hn); "
                                "raise it, or divide the fleet among generators with --first-agent",
                                agents, agents + kOtherFiles, files.rlim_cur));
}

// The agents must also fit when one of several targets is down.
Status CheckLocalPorts(const Options& options) {
  std::size_t first = 0;
  std::size_t last = 0;
  std::ifstream range("/proc/sys/net/ipv4/ip_local_port_range");
  if (!(range >> first >> last)) return OkStatus();
  const std::size_t needed = options.agents / std::max<std::size_t>(options.targets.size() - 1, 1);
  if (needed <= last - first) return OkStatus();
  return MakeStatus(StatusCode::kResourceExhausted,
                    fmt::format("{} agents may connect to one target, but there are only {} local "
                                "ports (net.ipv4.ip_local_port_range); add targets or hosts",
                                needed, last - first + 1));
}

}  // namespace

Status CompleteFleetOptions(Options& options) {
  if (!options.given.contains("--keys")) options.keys = kConfigKeysDefault;
  if (!options.given.contains("--rate")) options.rate = 1;
  options.connections = static_cast<int>(options.agents);
  options.streams = 2;
  if (options.keys > kConfigKeysMax) {
    return MakeStatus(StatusCode::kInvalidArgument,
                      fmt::format("--keys: at most {} with fleet", kConfigKeysMax));
  }
  if (options.ttl < kSecond || options.ttl % kSecond != 0) {
    return MakeStatus(StatusCode::kInvalidArgument, "--ttl: expected whole seconds, such as 30s");
  }
  return OkStatus();
}

Status SetUpFleet(Options& options) {
  COPPICE_RETURN_IF_ERROR(RaiseFileLimit(options.agents));
  COPPICE_RETURN_IF_ERROR(CheckLocalPorts(options));
  Options first_user = options;
  first_user.users = std::min(options.users, 1);
  COPPICE_ASSIGN_OR_RETURN(options.tokens, LogInAll(first_user));
  if (!options.tokens.empty()) options.tokens.resize(std::max(options.users, 1));
  COPPICE_RETURN_IF_ERROR(ProbeTargets(options));
  for (const Endpoint& target : options.targets) {
    if (target.probe_error.empty()) return OkStatus();
  }
  return MakeStatus(StatusCode::kUnavailable,
                    "no target can be read: " + options.targets.front().probe_error);
}

std::string WithLimitNamed(const Status& error) {
  std::string message(MessageOf(error));
  if (message.ends_with(std::strerror(EMFILE))) message += " (the limit is ulimit -Hn)";
  if (message.ends_with(std::strerror(EADDRNOTAVAIL))) {
    message += " (the limit is net.ipv4.ip_local_port_range)";
  }
  return message;
}

}  // namespace coppice::loadgen
