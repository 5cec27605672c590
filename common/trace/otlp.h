#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "common/base/status.h"
#include "common/base/time.h"
#include "common/trace/span.h"

// The messages of OTLP's TraceService (opentelemetry/proto/collector/trace/v1), encoded by hand.
// test/e2e/monitoring/tracing_otlp.py decodes them with OpenTelemetry's own package. Thread: any.
namespace coppice::trace {

constexpr std::string_view kExportPath =
    "/opentelemetry.proto.collector.trace.v1.TraceService/Export";

// The attributes that describe a process, such as service.name.
using Resource = std::vector<std::pair<std::string, std::string>>;

// Returns an ExportTraceServiceRequest. A span's time plus `unix_offset` is Unix time.
std::string EncodeExportRequest(const Resource& resource, std::span<const Span> spans,
                                Micros unix_offset);

// Returns the rejected_spans of an ExportTraceServiceResponse; 0 if it is malformed.
std::uint64_t RejectedSpans(std::string_view response);

// Returns the delay of the RetryInfo in a grpc-status-details-bin trailer, at most a minute. Empty
// if it has none or is malformed.
std::optional<Micros> RetryDelayOf(std::string_view trailer);

// Returns whether a batch is sent again after an export has failed with `code`, as in OTLP's table
// of retryable codes. `failing_for` is the time since the batch's first failure. Unless the
// collector is unreachable, retries end after a minute, so that one batch cannot block all others.
bool ShouldRetryExport(StatusCode code, bool has_retry_info, Micros failing_for);

}  // namespace coppice::trace
