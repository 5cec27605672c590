#pragma once

#include <array>
#include <cstddef>

#include "common/api/node.h"
#include "common/base/metrics.h"

namespace coppice::api {

// RequestLatency records the successful key-value calls of one loop's clients for the status page:
// reads by the ReadMode that served them, and writes. The histograms are in the order of
// their fields in proto/report.proto. Thread: the loop's.
class RequestLatency {
 public:
  static constexpr std::size_t kWrites = 3;
  static constexpr std::size_t kLeasedReads = 4;

  void Record(Method method, Micros duration, const Served& served) {
    if (method == Method::kRange || (method == Method::kTxn && served.staleness >= 0)) {
      const bool leased = served.mode == ReadMode::kLeased;
      histograms_[leased ? kLeasedReads : static_cast<std::size_t>(served.mode)].Record(duration);
    } else if (method == Method::kPut || method == Method::kDeleteRange || method == Method::kTxn) {
      histograms_[kWrites].Record(duration);
    }
  }
  const auto& histograms() const { return histograms_; }

 private:
  std::array<metrics::Histogram, kLeasedReads + 1> histograms_;
};

}  // namespace coppice::api
