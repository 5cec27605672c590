#include "common/process/flags/tracing_flags.h"

#include <fmt/format.h>

#include <optional>
#include <string_view>

#include "common/api/urls.h"
#include "common/process/flags/flag_values.h"
#include "common/trace/context.h"

namespace coppice::process {
namespace {

constexpr std::string_view kEnableTracingFlag = "--enable-distributed-tracing";
constexpr std::string_view kTracingAddressFlag = "--distributed-tracing-address";
constexpr std::string_view kTracingServiceFlag = "--distributed-tracing-service-name";
constexpr std::string_view kTracingInstanceFlag = "--distributed-tracing-instance-id";
constexpr std::string_view kTracingRateFlag = "--distributed-tracing-sampling-rate";

// etcd passes the address to gRPC as a target, so gRPC's dns: and unix: forms are accepted too.
std::optional<io::HostPort> ParseCollector(std::string_view text) {
  constexpr std::string_view kDnsPrefix = "dns:///";
  if (text.starts_with(kDnsPrefix)) text.remove_prefix(kDnsPrefix.size());
  std::string url(text);
  if (text.starts_with(':')) url.insert(0, "localhost");
  if (text.find("://") == std::string_view::npos) url.insert(0, "http://");
  const StatusOr<api::Url> parsed = api::ParseUrl(kTracingAddressFlag, url);
  if (!parsed.ok() || parsed->tls || parsed->AnyPort()) return std::nullopt;
  return parsed->Address();
}

Status InvalidTracingFlag(std::string_view flag, std::string_view value, std::string_view wanted) {
  return MakeStatus(StatusCode::kInvalidArgument,
                    fmt::format("{}: {}", flag, InvalidValue(value, wanted)));
}

}  // namespace

void TracingFlags::Add(CommandLine& line) {
  line.Switch(kEnableTracingFlag, enabled, "Export OpenTelemetry traces over OTLP/gRPC");
  const auto text = [&line](std::string_view flag, std::string_view type, std::string& out,
                            std::string_view help) {
    const auto parse = [&out](const std::string& value) {
      out = TrimValue(value);
      return std::string();
    };
    line.Parsed(flag, type, help, parse, out);
  };
  text(kTracingAddressFlag, "HOST:PORT", address, "Address of the OTLP/gRPC collector");
  text(kTracingServiceFlag, "NAME", service_name, "The service.name of exported spans");
  text(kTracingInstanceFlag, "ID", instance_id,
       "The service.instance.id of exported spans (default: --name, or the node's ID)");
  line.Number(kTracingRateFlag, sampling_rate,
              "How many of a million requests without a traceparent header are traced");
  for (const std::string_view flag : {kEnableTracingFlag, kTracingAddressFlag, kTracingServiceFlag,
                                      kTracingInstanceFlag, kTracingRateFlag}) {
    line.Alias(fmt::format("--experimental-{}", flag.substr(2)), flag);
  }
}

Status TracingFlags::Check() {
  if (!enabled) return OkStatus();
  if (sampling_rate < 0 || sampling_rate > trace::kSamplingRateMax) {
    return InvalidTracingFlag(kTracingRateFlag, std::to_string(sampling_rate),
                              fmt::format("an integer from 0 to {}", trace::kSamplingRateMax));
  }
  const std::optional<io::HostPort> parsed = ParseCollector(address);
  if (!parsed) {
    return InvalidTracingFlag(kTracingAddressFlag, address,
                              "HOST:PORT or unix://PATH; spans are exported without TLS");
  }
  collector = *parsed;
  return OkStatus();
}

}  // namespace coppice::process
