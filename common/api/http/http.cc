#include "common/api/http/http.h"

#include <fmt/format.h>

#include <algorithm>
#include <nlohmann/json.hpp>
#include <span>
#include <utility>

#include "common/base/version.h"

namespace coppice::api {
namespace {

using mvcc::AlarmType;

constexpr std::pair<AlarmType, std::string_view> kAlarms[] = {{AlarmType::kNoSpace, "NOSPACE"},
                                                              {AlarmType::kCorrupt, "CORRUPT"}};

constexpr const char* kDivergedReason = "the cluster has diverged from etcd";

// Calls `visit` with each value that a URL's query gives `key`; one without `=` is empty.
template <typename Visit>
void ForEachValue(std::string_view query, std::string_view key, Visit visit) {
  while (!query.empty()) {
    const std::string_view pair = query.substr(0, query.find('&'));
    query.remove_prefix(std::min(query.size(), pair.size() + 1));
    const std::size_t equals = std::min(pair.find('='), pair.size());
    if (pair.substr(0, equals) == key) visit(pair.substr(std::min(equals + 1, pair.size())));
  }
}

bool Has(std::string_view query, std::string_view key) {
  bool found = false;
  ForEachValue(query, key, [&found](std::string_view) { found = true; });
  return found;
}

bool Has(std::string_view query, std::string_view key, std::string_view value) {
  bool found = false;
  ForEachValue(query, key, [&](std::string_view one) { found = found || one == value; });
  return found;
}

rpc::HttpResponse JsonResponse(int status, const nlohmann::ordered_json& body) {
  return {.status = status,
          .content_type = "application/json",
          .body = body.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace)};
}

rpc::HttpResponse Version() {
  return JsonResponse(
      200,
      {{"etcdserver", kEtcdVersion}, {"etcdcluster", kEtcdVersion}, {"coppice", BuildVersion()}});
}

std::string WhyUnhealthy(const HealthStatus& health, std::string_view query) {
  if (!health.hang.empty()) return health.hang;
  if ((health.alarms & kDivergedBit) != 0) return kDivergedReason;
  for (const auto& [type, name] : kAlarms) {
    const bool raised = (health.alarms & BitOf(type)) != 0;
    if (!raised || Has(query, "exclude", name)) continue;
    const bool by_memory = type == AlarmType::kNoSpace && !health.memory.empty();
    return fmt::format("ALARM {}{}", name, by_memory ? ": " + health.memory : "");
  }
  if (Has(query, "serializable", "true")) return "";
  if (health.stalled) return health.not_serving;
  if (!health.has_leader) return "RAFT NO LEADER";
  return health.joining ? kNoDataYet : health.no_quorum;
}

rpc::HttpResponse Healthy(const HealthStatus& health, std::string_view query) {
  const std::string reason = WhyUnhealthy(health, query);
  return JsonResponse(reason.empty() ? 200 : 503,
                      {{"health", reason.empty() ? "true" : "false"}, {"reason", reason}});
}

struct Check {
  std::string_view name;
  std::string (*failure)(const HealthStatus& health);
};

// A hang is the only fault that a restart fixes.
constexpr Check kNotHung = {"serializable_read",
                            [](const HealthStatus& health) { return health.hang; }};
constexpr Check kLivez[] = {kNotHung};

constexpr Check kReadyz[] = {
    {"data_corruption",
     [](const HealthStatus& health) {
       if ((health.alarms & kDivergedBit) != 0) return std::string(kDivergedReason);
       const bool corrupt = (health.alarms & BitOf(AlarmType::kCorrupt)) != 0;
       return std::string(corrupt ? "alarm activated: CORRUPT" : "");
     }},
    kNotHung,
    {"linearizable_read", [](const HealthStatus& health) { return health.no_quorum; }},
    {"serving", [](const HealthStatus& health) { return health.not_serving; }},
    {"certificate", [](const HealthStatus& health) { return health.certificate; }},
};

rpc::HttpResponse Run(std::span<const Check> checks, const HealthStatus& health,
                      std::string_view query) {
  std::string report;
  bool passed = true;
  for (const Check& check : checks) {
    if (Has(query, "exclude", check.name)) continue;
    const std::string failure = check.failure(health);
    passed = passed && failure.empty();
    report += failure.empty() ? fmt::format("[+]{} ok\n", check.name)
                              : fmt::format("[-]{} failed: {}\n", check.name, failure);
  }
  if (passed) report = Has(query, "verbose") ? report + "ok\n" : "ok\n";
  return {.status = passed ? 200 : 503,
          .content_type = "text/plain; charset=utf-8",
          .body = std::move(report)};
}

// `below`: what follows /livez or /readyz in the path.
rpc::HttpResponse Probe(std::span<const Check> checks, std::string_view below,
                        const HealthStatus& health, std::string_view query) {
  if (below.empty()) return Run(checks, health, query);
  const auto found = std::find_if(checks.begin(), checks.end(), [below](const Check& check) {
    return below.substr(0, 1) == "/" && below.substr(1) == check.name;
  });
  if (found == checks.end()) return {404, "text/plain", "404 page not found\n"};
  return Run({found, 1}, health, Has(query, "verbose") ? "verbose" : "");
}

}  // namespace

rpc::HttpHandler MakeHttpHandler(HttpSources sources) {
  return [sources = std::move(sources)](std::string_view path,
                                        std::string_view query) -> rpc::HttpResponse {
    constexpr std::string_view kLive = "/livez";
    constexpr std::string_view kReady = "/readyz";
    const auto health = [&sources] { return sources.health ? sources.health() : HealthStatus(); };
    if (path == "/version") {
      if (!sources.client_port || !health().joining) return Version();
      return {503, "text/plain", fmt::format("this node is joining: {}\n", kNoDataYet)};
    }
    if (path == "/health" || path == "/proxy/health") return Healthy(health(), query);
    if (path.starts_with(kLive)) {
      return Probe(kLivez, path.substr(kLive.size()), health(), query);
    }
    if (path.starts_with(kReady)) {
      HealthStatus status = health();
      if (sources.certificate) status.certificate = sources.certificate();
      return Probe(kReadyz, path.substr(kReady.size()), status, query);
    }
    if ((path == "/metrics" || path == "/proxy/metrics") && sources.metrics != nullptr) {
      return {.status = 200,
              .content_type = "text/plain; version=0.0.4; charset=utf-8",
              .body = sources.metrics->Render()};
    }
    return {.status = 404, .content_type = "text/plain", .body = "404 page not found\n"};
  };
}

}  // namespace coppice::api
