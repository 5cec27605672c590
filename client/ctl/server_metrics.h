#pragma once

#include <string>
#include <string_view>

#include "client/ctl/session.h"
#include "common/base/status.h"

namespace coppice::ctl {

// Returns the response to a GET request at a client address, with the TLS settings and timeouts of
// `options`. Blocks. Thread: any.
StatusOr<std::string> FetchPage(const std::string& endpoint, std::string_view path,
                                const Options& options);
inline StatusOr<std::string> FetchMetrics(const std::string& endpoint, const Options& options) {
  return FetchPage(endpoint, "/metrics", options);
}
// The value of a series without labels in such a response, or 0 if it is absent.
double MetricValue(const std::string& metrics, std::string_view name);

// Fetches process_resident_memory_bytes.
StatusOr<double> ResidentMemoryBytes(const std::string& endpoint, const Options& options);

}  // namespace coppice::ctl
