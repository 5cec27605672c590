#pragma once

#include <memory>
#include <vector>

#include "common/api/edge_call.h"
#include "common/base/metrics.h"
#include "common/rpc/call_observer.h"
#include "common/rpc/server.h"

namespace coppice::api {

// GrpcMetrics counts one loop's calls as etcd does: grpc_server_started_total, _handled_total and
// _handling_seconds, and etcd_network_client_grpc_{received,sent}_bytes_total. A stream is one
// call, so started minus handled is the number of open ones. The labels come from the method table
// and the status codes, never from a client. Outlives the server; the registry outlives it. Thread:
// the loop's.
class GrpcMetrics {
 public:
  // `edge` is told of the unary calls that time out at their clients, and outlives the server.
  GrpcMetrics(metrics::Registry& registry, EdgeObserver& edge) : registry_(registry), edge_(edge) {}

  // Returns `methods` with an observer on each that api::Methods lists.
  std::vector<rpc::MethodSpec> Observe(std::vector<rpc::MethodSpec> methods);

 private:
  metrics::Registry& registry_;
  EdgeObserver& edge_;
  std::vector<std::unique_ptr<rpc::CallObserver>> observers_;
};

}  // namespace coppice::api
