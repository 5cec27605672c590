#include "common/api/grpc_metrics.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <string>
#include <string_view>

#include "common/api/methods.h"

namespace coppice::api {
namespace {

// As Go's gRPC spells them.
constexpr auto kGrpcCodeNames = std::to_array<std::string_view>(
    {"OK", "Canceled", "Unknown", "InvalidArgument", "DeadlineExceeded", "NotFound",
     "AlreadyExists", "PermissionDenied", "ResourceExhausted", "FailedPrecondition", "Aborted",
     "OutOfRange", "Unimplemented", "Internal", "Unavailable", "DataLoss", "Unauthenticated"});

// The codes that etcd's alerts and dashboard count as failures.
constexpr StatusCode kGrpcFailureCodes[] = {
    StatusCode::kUnknown,         StatusCode::kFailedPrecondition, StatusCode::kResourceExhausted,
    StatusCode::kInternal,        StatusCode::kUnavailable,        StatusCode::kDataLoss,
    StatusCode::kDeadlineExceeded};

const char* GrpcTypeOf(const MethodInfo& info) {
  if (info.client_streams) return info.server_streams ? "bidi_stream" : "client_stream";
  return info.server_streams ? "server_stream" : "unary";
}

std::string GrpcLabelsOf(const MethodInfo& info) {
  const std::string_view path = info.path.substr(1);  // "etcdserverpb.KV/Range"
  return fmt::format(R"(grpc_method="{}",grpc_service="{}",grpc_type="{}")", info.name,
                     path.substr(0, path.find('/')), GrpcTypeOf(info));
}

// A client cancels at its deadline, which comes a little before the server's. HTTP clients do not
// send theirs, so one that has waited for about a second is taken to have timed out.
bool ClientTimedOut(Micros waited, Micros timeout) {
  return waited >= (timeout == kNever ? 900 * kMillisecond : timeout - timeout / 4);
}

// A method that is never called has only two series, which keeps scrapes small.
class GrpcMethodMetrics final : public rpc::CallObserver {
 public:
  GrpcMethodMetrics(metrics::Registry& registry, const MethodInfo& info, metrics::Counter& received,
                    metrics::Counter& sent, EdgeObserver& edge)
      : registry_(registry),
        info_(info),
        edge_(edge),
        labels_(GrpcLabelsOf(info)),
        started_(registry.AddCounter("grpc_server_started_total", "Calls started", labels_)),
        received_(received),
        sent_(sent) {
    // PromQL's started - handled has no result until both series exist.
    AddHandled(static_cast<std::size_t>(StatusCode::kOk));
  }

  void OnStarted() override {
    if (handling_ == nullptr) AddSeries();
    started_.Add();
  }
  void OnReceived(std::size_t bytes) override { received_.Add(bytes); }
  void OnSent(std::size_t bytes) override { sent_.Add(bytes); }
  void OnEnded(StatusCode code, Micros duration) override {
    auto number = static_cast<std::size_t>(code);
    if (number >= handled_.size()) number = static_cast<std::size_t>(StatusCode::kUnknown);
    if (handled_[number] == nullptr) AddHandled(number);
    handled_[number]->Add();
    handling_->Record(duration);
  }
  // Leaving is the normal end of a stream, or of a wait for a lock.
  void OnUnanswered(StatusCode code, Micros duration, Micros timeout) override {
    if (info_.to_node && !info_.client_streams && !info_.server_streams &&
        ClientTimedOut(duration, timeout)) {
      code = StatusCode::kDeadlineExceeded;
      edge_.OnAnswered(info_.method, code, duration, nullptr);
    }
    OnEnded(code, duration);
  }

 private:
  // The failure codes begin at 0, because PromQL's rate misses the increment that creates a series.
  void AddSeries() {
    handling_ = &registry_.AddHistogram("grpc_server_handling_seconds",
                                        "Time from the start of a call to its end", labels_);
    for (const StatusCode code : kGrpcFailureCodes) AddHandled(static_cast<std::size_t>(code));
  }
  void AddHandled(std::size_t code) {
    handled_[code] =
        &registry_.AddCounter("grpc_server_handled_total", "Calls ended, by status code",
                              fmt::format(R"(grpc_code="{}",{})", kGrpcCodeNames[code], labels_));
  }

  metrics::Registry& registry_;
  const MethodInfo& info_;
  EdgeObserver& edge_;
  const std::string labels_;
  metrics::Counter& started_;
  metrics::Counter& received_;
  metrics::Counter& sent_;
  metrics::Histogram* handling_ = nullptr;
  std::array<metrics::Counter*, kGrpcCodeNames.size()> handled_{};
};

}  // namespace

std::vector<rpc::MethodSpec> GrpcMetrics::Observe(std::vector<rpc::MethodSpec> methods) {
  metrics::Counter& received = registry_.AddCounter("etcd_network_client_grpc_received_bytes_total",
                                                    "Bytes of messages received from clients");
  metrics::Counter& sent = registry_.AddCounter("etcd_network_client_grpc_sent_bytes_total",
                                                "Bytes of messages sent to clients");
  for (const MethodInfo& info : Methods()) {
    const auto spec = std::find_if(methods.begin(), methods.end(),
                                   [&info](const auto& each) { return each.path == info.path; });
    if (spec == methods.end()) continue;
    observers_.push_back(
        std::make_unique<GrpcMethodMetrics>(registry_, info, received, sent, edge_));
    spec->observer = observers_.back().get();
  }
  return methods;
}

}  // namespace coppice::api
