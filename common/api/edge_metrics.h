#pragma once

#include <array>

#include "common/api/edge_call.h"
#include "common/api/request_latency.h"
#include "common/base/metrics.h"

namespace coppice::api {

// What one loop's edge counts in the process's registry:
//   coppice_requests_total{method}         calls answered or timed out
//   coppice_request_errors_total{method}   of these, with an error
//   coppice_request_seconds{method}        from arrival to answer, less a rate limit's delay
//   coppice_read_staleness_seconds{consistency}  how stale reads were, by how they were served
class EdgeMetrics final : public EdgeObserver {
 public:
  explicit EdgeMetrics(metrics::Registry& registry);
  void OnAnswered(Method method, StatusCode code, Micros duration, const Served* served) override;
  // Answered calls of all methods, for requests per second.
  [[nodiscard]] std::uint64_t requests() const { return all_.value(); }
  const RequestLatency& latency() const { return latency_; }

 private:
  struct PerMethod {
    metrics::Counter* requests = nullptr;
    metrics::Counter* errors = nullptr;
    metrics::Histogram* duration = nullptr;
  };
  std::array<PerMethod, kMethodsEnd> methods_;
  std::array<metrics::Histogram*, kReadModes.size()> staleness_;  // by ReadMode
  metrics::Counter all_;
  RequestLatency latency_;
};

}  // namespace coppice::api
