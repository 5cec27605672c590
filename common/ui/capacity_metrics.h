#pragma once

#include <array>
#include <atomic>
#include <functional>

#include "common/base/metrics.h"
#include "common/io/loop.h"
#include "common/ui/capacity.h"
#include "common/ui/gatherer.h"

namespace coppice::ui {

// CapacityMetrics exports the cluster's utilization, verdict and namespace overlaps. It polls in
// the background while `polls` returns true, and exports zeros otherwise. A scrape only reads the
// last result. Thread: the gatherer's loop's. It is constructed before that runs, and outlives its
// running.
class CapacityMetrics {
 public:
  CapacityMetrics(io::Loop& loop, Gatherer& gatherer, metrics::Registry& registry,
                  std::function<bool()> polls);

 private:
  void Schedule();
  void Publish(const Capacity& capacity, std::size_t overlaps);

  io::Loop& loop_;
  Gatherer& gatherer_;
  const std::function<bool()> polls_;
  std::array<std::atomic<double>, kResourceNames.size()> ratios_{};
  std::atomic<std::size_t> limited_{kResourceNames.size()};  // a Resource, or none
  std::atomic<std::size_t> overlaps_{0};
};

}  // namespace coppice::ui
