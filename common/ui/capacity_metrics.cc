#include "common/ui/capacity_metrics.h"

#include <fmt/format.h>

#include <cmath>
#include <utility>

namespace coppice::ui {

CapacityMetrics::CapacityMetrics(io::Loop& loop, Gatherer& gatherer, metrics::Registry& registry,
                                 std::function<bool()> polls)
    : loop_(loop), gatherer_(gatherer), polls_(std::move(polls)) {
  for (std::size_t i = 0; i < kResourceNames.size(); ++i) {
    const std::string labels = fmt::format(R"(resource="{}")", kResourceNames[i]);
    registry.AddGauge("coppice_cluster_utilization_ratio",
                      "The cluster's use of the resource over 5 s; 0 on followers", labels,
                      [this, i] { return ratios_[i].load(); });
    registry.AddGauge("coppice_cluster_limited",
                      "1 if the resource limits the cluster; 0 on followers", labels,
                      [this, i] { return limited_ == i ? 1.0 : 0.0; });
  }
  // Tenants can read metrics, so no label names a namespace.
  registry.AddGauge("coppice_cluster_namespace_overlaps",
                    "Namespaces that another one contains by accident; 0 on followers", {},
                    [this] { return static_cast<double>(overlaps_.load()); });
  loop_.Post([this] { Schedule(); });
}

void CapacityMetrics::Schedule() {
  loop_.RunAt(loop_.now() + Gatherer::kBackgroundInterval, [this] {
    Schedule();
    if (!polls_()) return Publish({}, 0);
    gatherer_.GetSummary(
        [this](const Capacity& capacity, std::size_t overlaps) { Publish(capacity, overlaps); });
  });
}

void CapacityMetrics::Publish(const Capacity& capacity, std::size_t overlaps) {
  overlaps_ = overlaps;
  for (std::size_t i = 0; i < ratios_.size(); ++i) {
    ratios_[i] = std::round(capacity.utilization[i].value_or(0)) / 100;
  }
  limited_ = capacity.verdict ? std::size_t{capacity.verdict->resource} : kResourceNames.size();
}

}  // namespace coppice::ui
