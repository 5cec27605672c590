#pragma once

#include <functional>

#include "common/base/metrics.h"

namespace coppice::api {

// Registers one loop's counters of the watches that needed a compacted revision, and returns the
// function that counts one. Thread: the result is for that loop.
inline std::function<void(bool resumed)> CountCompactedWatches(metrics::Registry& registry) {
  const auto add = [&registry](const char* labels) {
    return &registry.AddCounter("coppice_compacted_watches_total",
                                "Watches that needed a compacted revision", labels);
  };
  return [resumed = add(R"(result="resumed")"), canceled = add(R"(result="canceled")")](
             bool is_resumed) { (is_resumed ? resumed : canceled)->Add(); };
}

}  // namespace coppice::api
