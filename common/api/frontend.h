#pragma once

#include <functional>
#include <memory>
#include <vector>

#include "common/api/edge.h"
#include "common/api/grpc_metrics.h"
#include "common/api/health.h"
#include "common/api/http/gateway.h"
#include "common/api/load/meter.h"
#include "common/api/load/throttle.h"
#include "common/api/lock/lock_service.h"
#include "common/api/namespace/tenant_gate.h"
#include "common/api/range_stream.h"
#include "common/api/reflection.h"
#include "common/api/snapshot_stream.h"

namespace coppice::api {

// Frontend assembles what one loop of a voter, learner or proxy offers its clients: every gRPC
// method, the JSON gateway, and the server. What it is given outlives it. Thread: its loop's.
class Frontend {
 public:
  // The same for all loops of a process.
  struct Options {
    EdgeOptions edge;           // without `observer`
    rpc::ServerOptions server;  // without the keys, and what belongs to one loop
    load::Settings load;
  };
  // What the loop's tier provides.
  struct Tier {
    Arena arena;
    StreamHandler& watch;
    EdgeObserver& observer;
    Meter& meter;
    std::function<bool()> serving;  // for gRPC health checks
    Gateway::Beside json_worker;
    io::NewcomerWork::Workers handshake_workers;
  };

  Frontend(const Options& options, Tier tier, metrics::Registry& metrics);

  // Their handlers live as long as this.
  const std::vector<rpc::MethodSpec>& methods() const { return methods_; }
  LeaderMonitor& leader() { return edge_.leader(); }
  Health& health() { return health_; }
  // Creates the server for the connections that an Acceptor brings. Called at most once.
  rpc::Server& OpenServer(rpc::HttpHandler http);
  rpc::Server* server() { return server_.get(); }  // null before OpenServer

 private:
  io::Loop& loop_;
  rpc::ServerOptions server_options_;
  TenantGate tenants_;  // behind the throttle, which so limits its questions too
  Throttle throttle_;
  MeteredNode limited_;
  MeteredNode unlimited_;
  LockService locks_;
  RangeStream range_stream_;
  SnapshotStream snapshot_stream_;
  Edge edge_;
  Health health_;
  Reflection reflection_;
  const std::vector<rpc::MethodSpec> methods_;
  Gateway gateway_;
  GrpcMetrics grpc_metrics_;
  io::NewcomerWork handshakes_;
  std::unique_ptr<rpc::Server> server_;
};

}  // namespace coppice::api
