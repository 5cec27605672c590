#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "common/api/edge_metrics.h"
#include "common/api/frontend.h"
#include "common/base/metrics.h"
#include "common/io/transport/transport.h"
#include "common/links/cluster_finder.h"
#include "common/links/lineage_transport.h"
#include "common/process/host.h"
#include "common/process/listeners.h"
#include "common/process/runtime.h"
#include "common/process/tracing.h"
#include "proxy/flags.h"
#include "proxy/pool/registrar.h"
#include "proxy/requests/proxy_node.h"
#include "proxy/watches.h"

namespace coppice::proxy {

class ResolverEntry;
class StatusPage;

// One loop of a proxy: its clients' connections, its own connection to each backend, and all
// between. A request stays on its loop. Thread: its loop's (constructed before it runs).
class ProxyLoop {
 public:
  struct Settings {
    process::Host* host = nullptr;
    const tls::Monitor* certificates = nullptr;
    io::TransportOptions transport;
    ProxyNode::Options node;  // each loop adds its own seed and JWT worker
    Watches::Options watches;
    api::Frontend::Options frontend;
    std::function<void(ProxyLoop&)> on_change;
    std::function<bool()> started;  // whether every loop has been ready; any thread
  };
  ProxyLoop(io::Loop& loop, Settings settings);

  void Start() { node_.Start(); }
  // Lets the pool tick less often while this loop has no client and all backends are well.
  void RestWhileUnused();
  io::Loop& loop() { return loop_; }
  api::Frontend& frontend() { return frontend_; }
  const ProxyNode& node() const { return node_; }
  ProxyNode& node() { return node_; }
  api::Meter& meter() { return meter_; }
  links::LineageTransport& transport() { return transport_; }
  const api::EdgeMetrics& edge_metrics() const { return metrics_; }
  bool draining() const { return draining_; }
  const Watches& watches() const { return watches_; }
  Watches& watches() { return watches_; }
  Pool& pool() { return node_.pool(); }
  rpc::HttpHandler Http(bool client_port);
  bool ready() const { return !draining_ && node_.ready(); }
  // True once, the first time it is ready.
  bool BecameReady() { return ready() && !std::exchange(said_ready_, true); }
  // Why the proxy cannot choose its cluster, for /readyz; empty once it has.
  void SetUndecided(std::string why) { undecided_ = std::move(why); }
  // From now on it says that it is not ready; all else goes on.
  void AnnounceEnd(bool replaced);
  void Drain(Micros grace, std::function<void()> done);

 private:
  void OnChange();
  void AddGauges(metrics::Registry& registry);

  io::Loop& loop_;
  const Settings settings_;
  bool reached_data_ = false;  // some backend has had the cluster's data
  bool draining_ = false;      // these two before what asks ready() as it is made
  bool said_ready_ = false;
  std::string undecided_;
  api::EdgeMetrics metrics_;  // outlives the repliers
  links::LineageTransport transport_;
  ProxyNode node_;
  api::Meter meter_;
  Watches watches_;
  api::Frontend frontend_;
  // For metrics, which any thread reads.
  std::atomic<std::uint64_t> backends_{0};
  std::atomic<std::uint64_t> waiting_{0};
  std::atomic<std::uint64_t> watchers_{0};
  std::atomic<std::uint64_t> subscriptions_{0};
  std::atomic<std::uint64_t> fed_subscriptions_{0};
  std::atomic<std::uint64_t> watch_buffer_{0};
};

// The coppice-proxy process. Thread: built on main's, then the first loop's.
class Proxy {
 public:
  // `host` outlives the proxy. `follow` is the replacement() of the proxy that this one succeeds.
  Proxy(const ProxyOptions& options, process::Host& host, links::Affiliation follow = {});
  ~Proxy();

  // Binds the addresses; the error names the one that could not be.
  Status ListenForClients();
  enum class End { kToldTo, kReplaced };
  // Until a signal, or until another cluster is at the upstreams' addresses: nothing of what this
  // proxy, its watches and its clients' connections know is true of that one, so another proxy is
  // to be made in its place. Clients are drained first.
  End Run();
  const links::Replacement& replacement() const { return replacement_; }
  // What Run is made of, for an owner that turns the loops itself: begins the work on each loop;
  // on the first one, ends it in order until every loop is stopped.
  void Start();
  void Shutdown();

  process::Runtime& runtime() { return runtime_; }
  ProxyLoop& loop(int index) { return *loops_[static_cast<std::size_t>(index)]; }
  const metrics::Registry& metrics() const { return metrics_; }
  const tls::Monitor& certificates() const { return certificates_; }
  const links::OwnLineage& lineage() const { return *lineage_; }

 private:
  void Resize(const MemoryPlan& plan);
  void FindCluster();
  void Follow(const links::Affiliation& cluster, const std::vector<api::Url>& upstreams);
  void OnChange(ProxyLoop& loop);
  void PublishAddress();
  void OnReplaced(const links::Replacement& replacement);
  Registrar::Options RegistrarOptions() const;

  const ProxyOptions options_;
  const std::uint64_t id_;
  const std::int64_t boot_;
  process::Runtime runtime_;
  const mvcc::WatchMemory watch_memory_{runtime_.watch_bytes(), runtime_.memory(),
                                        options_.flags.memory};
  metrics::Registry metrics_;
  const tls::Monitor certificates_ = process::MonitorCertificates(options_.flags, metrics_);
  const process::Tracing tracing_;
  const std::shared_ptr<links::OwnLineage> lineage_;
  const links::Affiliation inherited_;
  TermFloor term_floor_;
  std::unique_ptr<ResolverEntry> resolver_entry_;  // outlives the first loop's node
  std::vector<std::unique_ptr<ProxyLoop>> loops_;
  std::unique_ptr<links::ClusterFinder> finder_;
  std::unique_ptr<Registrar> registrar_;
  std::unique_ptr<StatusPage> status_page_;
  process::ClientListeners listeners_{runtime_, options_.flags};
  std::atomic<int> ready_loops_{0};
  bool stopping_ = false;
  links::Replacement replacement_;
  End end_ = End::kToldTo;
};

}  // namespace coppice::proxy
