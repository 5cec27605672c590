#include "proxy/proxy.h"

#include <utility>

#include "common/api/advertised_urls.h"
#include "common/api/http/http.h"
#include "common/api/watch/watch_metrics.h"
#include "common/base/log.h"
#include "common/process/jwt_worker.h"
#include "common/process/memory_limit_watch.h"
#include "common/process/process_metrics.h"
#include "proxy/grpc_proxy/resolver_entry.h"
#include "proxy/status_page.h"

namespace coppice::proxy {
namespace {

constexpr Micros kReplacedGrace = 5 * kSecond;

ProxyNode::Options NodeOptions(io::Loop& loop, const ProxyLoop::Settings& settings,
                               io::Transport& unchecked) {
  ProxyNode::Options options = settings.node;
  options.pool.lookout_transport = &unchecked;
  options.jwt_worker = process::MakeJwtWorker(settings.host, loop, options.auth);
  options.seed = settings.host->RandomId();
  return options;
}

Watches::Options WatchOptions(const ProxyLoop::Settings& settings, api::Meter& meter) {
  Watches::Options options = settings.watches;
  options.rate_limits = settings.frontend.load.limits;
  options.meter = &meter;
  options.history = [lineage = settings.node.pool.lineage] {
    return replica::HistoryName(lineage->Get());
  };
  options.on_compacted = api::CountCompactedWatches(*settings.node.metrics);
  return options;
}

}  // namespace

ProxyLoop::ProxyLoop(io::Loop& loop, Settings settings)
    : loop_(loop),
      settings_(std::move(settings)),
      metrics_(*settings_.node.metrics),
      transport_(
          loop, *settings_.node.pool.lineage, NodeRole::kProxy,
          [&](io::Accept accept) {
            return settings_.host->MakeTransport(loop, settings_.transport, std::move(accept));
          },
          nullptr),
      node_(loop, transport_, NodeOptions(loop, settings_, transport_.inner())),
      meter_(loop, node_.authenticator(), settings_.frontend.load, *settings_.node.metrics),
      watches_(loop, node_, WatchOptions(settings_, meter_)),
      frontend_(settings_.frontend,
                {{loop, node_, watches_.source(), [this] { watches_.Wake(); }},
                 watches_,
                 metrics_,
                 meter_,
                 [this] { return ready() && settings_.host->hang().empty(); },
                 settings_.host->MakeOffload(loop, "json"),
                 settings_.host->NewcomerWorkers(loop, "handshakes")},
                *settings_.node.metrics) {
  meter_.SetDelaySource(node_.delays());
  frontend_.leader().Update(false);
  node_.SetOnChange([this] { OnChange(); });
  AddGauges(*settings_.node.metrics);
}

void ProxyLoop::RestWhileUnused() {
  pool().ticker().RestWhile([this] {
    const bool has_clients = frontend_.server() != nullptr && frontend_.server()->connections() > 0;
    return !has_clients && node_.waiting() == 0 && pool().Calm();
  });
  loop_.SetQuiescence([this](bool /*blocking*/) { pool().ticker().AfterTurn(); });
}

void ProxyLoop::AddGauges(metrics::Registry& registry) {
  const auto gauge = [&registry](std::string_view name, std::string_view help,
                                 const std::atomic<std::uint64_t>& value) {
    registry.AddGauge(name, help, {}, [&value] {
      return static_cast<double>(value.load(std::memory_order_relaxed));
    });
  };
  gauge("coppice_proxy_backends", "Connections to voters and learners that are ready", backends_);
  gauge("coppice_proxy_waiting", "Requests that wait for an answer", waiting_);
  gauge("coppice_proxy_watchers", "Watchers of clients", watchers_);
  gauge("coppice_proxy_subscriptions", "Distinct ranges that they watch", subscriptions_);
  gauge("coppice_proxy_fed_subscriptions", "Those of them that a wider one feeds",
        fed_subscriptions_);
  gauge("coppice_proxy_watch_buffer_bytes", "Memory taken by recent events of watches",
        watch_buffer_);
}

rpc::HttpHandler ProxyLoop::Http(bool client_port) {
  api::HttpSources sources{.client_port = client_port};
  sources.health = [this] {
    api::HealthStatus condition;
    condition.has_leader = pool().HasLeader();
    condition.joining = !reached_data_ && !ready();
    condition.alarms = pool().alarms();
    condition.hang = settings_.host->hang();
    if (pool().CommitStalled()) condition.no_quorum = api::kCommitStalled;
    if (draining_) {
      condition.not_serving = "stopping";
    } else if (!undecided_.empty()) {
      condition.not_serving = undecided_;
    } else if (!pool().table().First(&Backend::heard_lately)) {
      condition.not_serving = "no voter or learner is reached";
    } else if (!ready()) {
      condition.no_quorum = "no voter or learner is ready";
      if (!pool().AnyHasData()) {
        condition.not_serving = "no voter or learner has the cluster's data";
      }
    } else if (!settings_.started()) {  // the next client may land on any loop
      condition.no_quorum = "some threads are still connecting to the cluster";
    }
    return condition;
  };
  sources.certificate = [this] { return settings_.certificates->WhyNoClientConnects(); };
  sources.metrics = settings_.node.metrics;
  return api::MakeHttpHandler(std::move(sources));
}

void ProxyLoop::OnChange() {
  backends_.store(pool().usable(), std::memory_order_relaxed);
  waiting_.store(node_.waiting(), std::memory_order_relaxed);
  watchers_.store(watches_.watchers(), std::memory_order_relaxed);
  subscriptions_.store(watches_.subscriptions(), std::memory_order_relaxed);
  fed_subscriptions_.store(watches_.feeds().fed(), std::memory_order_relaxed);
  watch_buffer_.store(watches_.buffer_bytes(), std::memory_order_relaxed);
  reached_data_ = reached_data_ || pool().AnyHasData();
  watches_.OnChange();
  const bool stalled = !pool().AnyMakesProgress() || !settings_.host->hang().empty();
  frontend_.leader().Update(pool().HasLeader(), pool().leader_seen_at(), stalled);
  frontend_.health().Update();
  settings_.on_change(*this);
}

void ProxyLoop::AnnounceEnd(bool replaced) {
  draining_ = true;
  if (replaced) watches_.ClusterReplaced();
  frontend_.health().Update();
}

void ProxyLoop::Drain(Micros grace, std::function<void()> done) {
  if (frontend_.server() == nullptr) return done();
  frontend_.server()->Drain(grace, std::move(done));
}

Proxy::Proxy(const ProxyOptions& options, process::Host& host, links::Affiliation follow)
    : options_(options),
      id_(host.RandomId()),
      boot_(host.clock().UnixMicros()),
      runtime_(host, {host.ThreadsFor(options.flags.threads), /*has_core=*/false,
                      options.flags.memory.client_bytes}),
      tracing_(options.flags, NodeRole::kProxy, id_, host, metrics_),
      lineage_(std::make_shared<links::OwnLineage>()),
      inherited_(std::move(follow)) {
  ProxyLoop::Settings settings;
  settings.host = &host;
  io::Hello hello;
  hello.node_id = id_;
  hello.boot_nonce = host.RandomId();
  hello.role = NodeRole::kProxy;
  settings.transport = process::PeerTransport(options_.flags, hello);
  settings.transport.hello.features |= io::kFeatureLineage;
  settings.certificates = &certificates_;
  settings.node.pool.upstreams = options_.upstreams;
  settings.node.pool.self = NodeId(id_);
  settings.node.pool.zone = options_.flags.zone;
  settings.node.pool.lineage = lineage_;
  settings.node.pool.connections = options_.connections;
  settings.node.pool.metrics = settings.node.metrics = &metrics_;
  settings.node.term_floor = &term_floor_;
  settings.node.memory = &runtime_.memory();
  settings.node.auth = options_.flags.auth;
  settings.node.clock = &host.clock();
  settings.frontend = process::FrontendOptions(options_.flags, runtime_);
  settings.frontend.edge.election_timeout = options_.election_timeout;
  settings.frontend.edge.tracer = tracing_.tracer();
  settings.watches = {id_, settings.frontend.edge.listener_defaults, options_.watch_buffer_bytes,
                      &runtime_.memory(), options_.flags.watch_progress_interval};
  const auto limits =
      mvcc::EventLimits::For(runtime_.memory().limit(), 1, options_.watch_buffer_bytes);
  settings.watches.events = {options_.event_limits.value_or(limits), runtime_.memory()};
  settings.watches.events.AddMetrics(metrics_);
  settings.watches.watch_memory = &watch_memory_;
  watch_memory_.AddMetrics(metrics_);
  settings.on_change = [this](ProxyLoop& loop) { OnChange(loop); };
  settings.started = [this] { return ready_loops_ == runtime_.io_count(); };
  settings.node.pool.on_replaced = [this](const links::Replacement& replacement) {
    runtime_.core().Post([this, replacement] { OnReplaced(replacement); });
  };
  for (int i = 0; i < runtime_.io_count(); ++i) {
    loops_.push_back(std::make_unique<ProxyLoop>(runtime_.io(i), settings));
    // The first loop holds the registration and the subscriptions of all loops' watches.
    if (i > 0) loops_.back()->RestWhileUnused();
    settings.watches.home = &loops_.front()->watches();
    settings.node.pool.on_replaced = nullptr;  // one loop looks out for all
  }
  status_page_ = std::make_unique<StatusPage>(*this, NodeId(id_), options_.flags);
  process::AddProcessMetrics(runtime_, options_.flags.memory, metrics_);
  process::AddBuildMetrics(NodeRole::kProxy, metrics_);
}

Proxy::~Proxy() = default;

Status Proxy::ListenForClients() {
  std::vector<rpc::Server*> servers;
  servers.reserve(loops_.size());
  for (auto& loop : loops_) {
    servers.push_back(&loop->frontend().OpenServer(loop->Http(/*client_port=*/true)));
  }
  COPPICE_RETURN_IF_ERROR(listeners_.ListenForClients(servers, /*has_store=*/false, metrics_,
                                                      options_.connections_per_thread));
  for (const api::Url& bound : listeners_.client_urls()) {
    COPPICE_LOG(kInfo, "listening for clients on {}", bound.ToString());
  }
  status_page_->Start(metrics_);
  return listeners_.ListenForMetrics(
      status_page_->MakeServer([this] { return RegistrarOptions().self; }, options_.flags));
}

Registrar::Options Proxy::RegistrarOptions() const {
  const std::vector<api::Url>& listening = listeners_.client_urls();
  Registrar::Options options;
  options.self.id = NodeId(id_);
  options.self.name =
      options_.flags.name.empty() ? process::DefaultName(listening.front()) : options_.flags.name;
  options.self.role = NodeRole::kProxy;
  options.self.zone = options_.flags.zone;
  options.self.boot = boot_;
  options.advertised = options_.flags.advertise_client_urls;
  options.listening = listening;
  options.self.read_defaults =
      api::ReadDefaultsOf(options.advertised.empty() ? listening : options.advertised,
                          options_.flags.listen_client_urls);
  options.metrics = listeners_.metrics_urls();
  return options;
}

void Proxy::Resize(const MemoryPlan& plan) {
  const std::size_t buffer_bytes =
      options_.watch_buffer_follows_limit ? plan.watch_bytes : options_.watch_buffer_bytes;
  runtime_.memory().SetLimit(plan.client_bytes);
  loops_.front()->watches().Resize(mvcc::EventLimits::For(plan.client_bytes, 1, buffer_bytes));
}

void Proxy::Start() {
  process::OnMemoryResize(runtime_.core(), options_.flags.memory,
                          [this](const MemoryPlan& plan) { Resize(plan); });
  registrar_ = std::make_unique<Registrar>(loops_.front()->loop(), loops_.front()->pool(),
                                           RegistrarOptions());
  for (auto& loop : loops_) {
    loop->loop().Post([&proxy_loop = *loop] { proxy_loop.Start(); });
  }
  inherited_.cluster_id != 0 ? Follow(inherited_, options_.upstreams) : FindCluster();
}

void Proxy::FindCluster() {
  links::ClusterFinder::Callbacks callbacks;
  callbacks.found = [this](const auto& cluster) { Follow(cluster, finder_->upstreams()); };
  callbacks.look_again = options_.look_again;
  callbacks.undecided = [this](const std::string& why) {
    for (auto& loop : loops_) {
      loop->loop().Post([why, &proxy_loop = *loop] { proxy_loop.SetUndecided(why); });
    }
  };
  callbacks.unreachable = [](const links::PeerAddress& address, const Status& reason) {
    COPPICE_LOG(kWarn, "cannot use {}:{} yet: {}", address.first, address.second,
                MessageOf(reason));
  };
  ProxyLoop& first = *loops_.front();
  finder_ = std::make_unique<links::ClusterFinder>(first.loop(), first.transport().inner(),
                                                   options_.upstreams, std::move(callbacks));
  first.loop().Post([this] { finder_->Start(); });
}

void Proxy::Follow(const links::Affiliation& cluster, const std::vector<api::Url>& upstreams) {
  for (auto& loop : loops_) {
    loop->loop().Post([cluster, upstreams, &proxy_loop = *loop] {
      proxy_loop.SetUndecided({});
      proxy_loop.pool().SetUpstreams(upstreams);
      proxy_loop.pool().Follow(cluster);
    });
  }
}

Proxy::End Proxy::Run() {
  Start();
  runtime_.Run([this] {
    end_ = End::kToldTo;
    Shutdown();
  });
  return end_;
}

void Proxy::OnReplaced(const links::Replacement& replacement) {
  if (stopping_) return;
  if (replacement.cluster_id == lineage_->cluster_id()) {
    COPPICE_LOG(kWarn,
                "cluster {:x} was recreated with the same ID: this proxy cancels its watches and "
                "follows the new cluster",
                replacement.cluster_id);
  } else {
    COPPICE_LOG(kWarn,
                "cluster {:x} has replaced cluster {:x}: this proxy cancels its watches and "
                "follows the new cluster",
                replacement.cluster_id, lineage_->cluster_id());
  }
  replacement_ = replacement;
  end_ = End::kReplaced;
  Shutdown();
}

void Proxy::PublishAddress() {
  if (options_.resolver.prefix.empty() || resolver_entry_ != nullptr || stopping_) return;
  ProxyLoop& first = *loops_.front();
  const io::Connection* const upstream = registrar_->Upstream();
  if (upstream == nullptr || !first.ready()) return;
  std::string address = options_.resolver.address;
  if (address.empty()) {
    address = process::AdvertisedUrls(options_.flags.advertise_client_urls,
                                      listeners_.client_urls(), upstream->local_host())
                  .front();
    // gRPC dials HOST:PORT.
    if (address.starts_with("http")) address.erase(0, address.find("//") + 2);
  }
  resolver_entry_ = std::make_unique<ResolverEntry>(
      first.loop(), first.node(),
      ResolverEntry::Options{options_.key_namespace + options_.resolver.prefix, std::move(address),
                             RegistrarOptions().self.name, options_.resolver.ttl_s});
}

void Proxy::OnChange(ProxyLoop& loop) {
  if (&loop == loops_.front().get()) {
    registrar_->OnChange();
    PublishAddress();
  }
  if (loop.BecameReady() && ++ready_loops_ == runtime_.io_count()) {
    COPPICE_LOG(kInfo, "ready to serve client requests");
    runtime_.host().SayReady();
  }
}

void Proxy::Shutdown() {
  if (std::exchange(stopping_, true)) return;
  const bool replaced = end_ == End::kReplaced;
  if (resolver_entry_ != nullptr) resolver_entry_->Stop();
  for (auto& loop : loops_) {
    loop->loop().Post([replaced, &proxy_loop = *loop] { proxy_loop.AnnounceEnd(replaced); });
  }
  // Clients of a cluster that is gone have nothing to wait for.
  listeners_.Drain(replaced ? 0 : options_.flags.shutdown_delay,
                   [this, replaced](int index, process::ClientListeners::Done done) {
                     if (index == 0 && !replaced) {
                       done = [this, done] { status_page_->AnnounceStop(done); };
                       if (resolver_entry_ != nullptr) {
                         done = [this, done] { resolver_entry_->WhenStopped(done); };
                       }
                     }
                     loop(index).Drain(replaced ? kReplacedGrace : rpc::kShutdownGrace,
                                       std::move(done));
                   });
}

}  // namespace coppice::proxy
