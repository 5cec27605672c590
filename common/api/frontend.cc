#include "common/api/frontend.h"

#include <algorithm>
#include <utility>

#include "common/api/authenticator.h"
#include "common/api/metadata.h"

namespace coppice::api {
namespace {

constexpr std::size_t kHandshakesWaitingMax = 1U << 17;

EdgeOptions WithObserver(EdgeOptions options, EdgeObserver& observer) {
  options.observer = &observer;
  return options;
}

bool HasTenants(const EdgeOptions& options) {
  return std::ranges::any_of(options.listener_defaults, &ListenerDefault::has_namespace);
}

}  // namespace

Frontend::Frontend(const Options& options, Tier tier, metrics::Registry& metrics)
    : loop_(tier.arena.loop),
      server_options_(options.server),
      tenants_(tier.arena.node, loop_),
      throttle_(HasTenants(options.edge) ? tenants_ : tier.arena.node, loop_, options.load.limits,
                [this] { return leader().has_leader(); }),
      limited_(tier.meter, throttle_),
      unlimited_(tier.meter, tier.arena.node),
      locks_({loop_, unlimited_, tier.arena.events, tier.arena.wake_events, &tier.arena.node,
              options.edge.listener_defaults}),
      range_stream_(loop_, limited_, unlimited_, options.load.limits,
                    options.edge.listener_defaults),
      snapshot_stream_(unlimited_),
      edge_(throttle_, loop_, WithObserver(options.edge, tier.observer), &tier.meter),
      health_(tier.serving),
      methods_(reflection_.AddTo(edge_.Methods({{Method::kWatch, &tier.watch},
                                                {Method::kRangeStream, &range_stream_},
                                                {Method::kSnapshot, &snapshot_stream_},
                                                {Method::kHealthCheck, &health_.check()},
                                                {Method::kHealthWatch, &health_.watch()}},
                                               locks_.methods()))),
      gateway_(std::move(tier.json_worker)),
      grpc_metrics_(metrics, tier.observer),
      handshakes_(loop_, std::move(tier.handshake_workers), kHandshakesWaitingMax) {
  handshakes_.AddMetrics(metrics, "handshakes", "TLS handshakes of clients");
  server_options_.keys = kMetadataKeys;
  server_options_.handshakes = &handshakes_;
  server_options_.message_bytes_max = options.edge.limits.request_bytes_max + rpc::kMessageSlack;
  server_options_.healthy = [this, serving = std::move(tier.serving)] {
    return serving() && leader().has_leader();
  };
  server_options_.transcoder = &gateway_;
  server_options_.auth_enabled = [&node = tier.arena.node] {
    return auth::IsEnabled(node.authenticator()->rules());
  };
}

rpc::Server& Frontend::OpenServer(rpc::HttpHandler http) {
  health_.AddService("liveness", [http] { return http("/livez", "").status == 200; });
  // Whoever asks this has a connection, which an expired certificate does not affect.
  health_.AddService("serializable", [http] {
    return http("/readyz", "exclude=linearizable_read&exclude=certificate").status == 200;
  });
  server_ = std::make_unique<rpc::Server>(loop_, server_options_, grpc_metrics_.Observe(methods_),
                                          std::move(http));
  return *server_;
}

}  // namespace coppice::api
