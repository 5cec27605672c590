#pragma once

#include <memory>
#include <optional>
#include <vector>

#include "common/api/edge_call.h"
#include "common/api/leader_monitor.h"
#include "common/api/limits.h"
#include "common/api/methods.h"
#include "common/api/node.h"
#include "common/api/stream_handler.h"
#include "common/base/listener_default.h"
#include "common/io/loop.h"
#include "common/rpc/server.h"
#include "common/trace/context.h"

namespace coppice::trace {
class Tracer;
}

namespace coppice::api {

class Meter;

struct EdgeOptions {
  Limits limits;
  std::vector<ListenerDefault> listener_defaults;  // for DefaultAt
  EdgeObserver* observer = nullptr;                // outlives the edge and its repliers
  Micros election_timeout = kSecond;               // for LeaderMonitor
  trace::Tracer* tracer = nullptr;                 // null while tracing is off
};

// Where clients' gRPC calls become requests to a node, and its answers responses: consistency from
// metadata, flag and listener; the size limit; the method's default deadline ("etcdserver: request
// timed out"); trailers for those who sent coppice-* metadata. One per loop, over that loop's node.
//
//   api::Edge edge(node, loop, options);
//   rpc::Server server(loop, {}, edge.Methods({{api::Method::kWatch, &watch}}), http);
//
// Outlives the server. Repliers may outlive the edge. Thread: the loop's.
class Edge {
 public:
  // `meter`, unless null, counts the requests that go to `node`, and outlives the edge.
  Edge(Node& node, io::Loop& loop, EdgeOptions options, Meter* meter = nullptr);
  ~Edge();
  Edge(const Edge&) = delete;
  Edge& operator=(const Edge&) = delete;

  // Every RPC there is: `streams` have their own handlers, requests that the node serves go there,
  // and the rest answers Unimplemented.
  std::vector<rpc::MethodSpec> Methods(std::vector<StreamMethod> streams,
                                       const std::vector<StreamMethod>& more = {});

  // Fails the calls whose default deadline is at or before `now`. The edge's own timers do this.
  void Expire(Time now);
  // The tier reports here whether it has a leader.
  LeaderMonitor& leader() { return leader_; }

 private:
  class Unary;
  class Exchange;
  class Stream;
  class Unbuilt;

  Status MakeRequest(const MethodInfo& info, rpc::Call& call, std::string_view message,
                     Request& out) const;

  Node& node_;
  Meter* const meter_;
  const std::unique_ptr<Node> metered_;  // node_ behind the meter, for request streams
  io::Loop& loop_;
  const EdgeOptions options_;
  LeaderMonitor leader_;
  std::vector<std::unique_ptr<Unary>> requests_;
  std::vector<std::unique_ptr<rpc::CallHandler>> others_;
  std::optional<trace::Sampler> sampler_;  // while tracing is on
};

}  // namespace coppice::api
