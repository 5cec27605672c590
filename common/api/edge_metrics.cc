#include "common/api/edge_metrics.h"

#include <string>

#include "common/api/metadata.h"

namespace coppice::api {

EdgeMetrics::EdgeMetrics(metrics::Registry& registry) {
  for (const MethodInfo& info : Methods()) {
    if (!info.to_node) continue;
    const std::string labels = "method=\"" + std::string(info.name) + "\"";
    PerMethod& method = methods_[static_cast<std::size_t>(info.method)];
    method.requests =
        &registry.AddCounter("coppice_requests_total", "Calls answered or timed out.", labels);
    method.errors = &registry.AddCounter("coppice_request_errors_total",
                                         "Calls that failed or timed out.", labels);
    method.duration = &registry.AddHistogram(
        "coppice_request_seconds",
        "From a call's arrival to its answer, less a rate limit's delay.", labels);
  }
  for (ReadMode mode : kReadModes) {
    staleness_[static_cast<std::size_t>(mode)] = &registry.AddHistogram(
        "coppice_read_staleness_seconds", "How stale what reads were served from was.",
        "consistency=\"" + std::string(NameOf(mode)) + "\"");
  }
}

void EdgeMetrics::OnAnswered(Method method, StatusCode code, Micros duration,
                             const Served* served) {
  PerMethod& counts = methods_[static_cast<std::size_t>(method)];
  all_.Add();
  counts.requests->Add();
  if (code != StatusCode::kOk) counts.errors->Add();
  counts.duration->Record(duration);
  if (served != nullptr) latency_.Record(method, duration, *served);
  if (served != nullptr && served->staleness >= 0) {
    staleness_[static_cast<std::size_t>(served->mode)]->Record(served->staleness);
  }
}

}  // namespace coppice::api
