#include "proxy/proxy.h"

#include <utility>

#include "common/api/http/http.h"
#include "common/base/log.h"
#include "common/links/member_urls.h"
#include "common/process/jwt_worker.h"
#include "common/process/listeners.h"
#include "common/process/process_metrics.h"
#include "proxy/status_page.h"

namespace coppice::proxy {
namespace {

constexpr Micros kDrainGrace = 5 * kSecond;

ProxyNode::Options NodeOptions(io::Loop& loop, const ProxyLoop::Settings& settings) {
  ProxyNode::Options options;
  options.pool.upstreams = settings.upstreams;
  options.pool.cluster = settings.cluster;
  options.pool.connections = settings.connections;
  options.pool.zone = settings.zone;
  options.pool.metrics = settings.metrics;
  options.auth = settings.auth;
  options.term_floor = settings.term_floor;
  options.jwt_worker = process::MakeJwtWorker(settings.host, loop, settings.auth);
  options.clock = &settings.host->clock();
  options.seed = settings.host->RandomId();
  options.metrics = settings.metrics;
  return options;
}

api::EdgeOptions EdgeOptions(const ProxyLoop::Settings& settings, api::EdgeObserver& observer) {
  api::EdgeOptions options;
  options.listener_defaults = settings.listener_defaults;
  options.limits = settings.limits;
  options.observer = &observer;
  options.tracer = settings.tracer;
  options.election_timeout = settings.election_timeout;
  return options;
}

}  // namespace

ProxyLoop::ProxyLoop(io::Loop& loop, Settings settings)
    : loop_(loop),
      settings_(std::move(settings)),
      metrics_(*settings_.metrics),
      transport_(settings_.host->MakeTransport(loop, settings_.transport,
                                               [](const io::Hello&) { return nullptr; })),
      node_(loop, *transport_, NodeOptions(loop, settings_)),
      watches_(loop, node_,
               {settings_.transport.hello.node_id, settings_.listener_defaults,
                settings_.watch_buffer_bytes, settings_.memory, settings_.watch_progress_interval}),
      locks_({loop, node_, watches_.source(), [this] { watches_.Wake(); }}),
      range_stream_(loop, node_, settings_.listener_defaults),
      snapshot_stream_(node_),
      edge_(node_, loop, EdgeOptions(settings_, metrics_)),
      health_([this] { return ready() && settings_.host->hang().empty(); }),
      methods_(reflection_.AddTo(edge_.Methods({{api::Method::kWatch, &watches_},
                                                {api::Method::kRangeStream, &range_stream_},
                                                {api::Method::kSnapshot, &snapshot_stream_},
                                                {api::Method::kHealthCheck, &health_.check()},
                                                {api::Method::kHealthWatch, &health_.watch()}},
                                               locks_.methods()))),
      translator_(settings_.host->MakeWorker(loop, "json", process::Host::Urgency::kOneWaits)),
      gateway_([this](std::function<void()> work, std::function<void()> done) {
        translator_->Run(std::move(work), std::move(done));
      }) {
  edge_.leader().Update(false);
  node_.SetOnChange([this] { OnChange(); });
  node_.SetOnReplaced(settings_.on_replaced);
  AddGauges(*settings_.metrics);
}

rpc::Server& ProxyLoop::OpenServer() {
  rpc::ServerOptions options;
  options.message_bytes_max = settings_.limits.request_bytes_max + rpc::kMessageSlack;
  options.memory = settings_.memory;
  options.transcoder = &gateway_;
  options.http_access = settings_.http_access;
  options.connection = settings_.client_connection;
  options.auth_enabled = [this] { return auth::IsEnabled(node_.authenticator()->rules()); };
  server_ = std::make_unique<rpc::Server>(loop_, options, grpc_metrics_.Observe(methods_), Http());
  return *server_;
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

rpc::HttpHandler ProxyLoop::Http() {
  api::HttpSources sources;
  sources.condition = [this] {
    api::Condition condition;
    condition.has_leader = pool().HasLeader();
    condition.alarms = pool().alarms();
    condition.hang = settings_.host->hang();
    if (draining_) {
      condition.not_serving = "stopping";
    } else if (pool().up() == 0) {
      condition.not_serving = "no voter or learner is reached";
    } else if (!ready()) {
      condition.no_quorum = "no voter or learner is ready";
    }
    return condition;
  };
  sources.metrics = settings_.metrics;
  return api::MakeHttpHandler(std::move(sources));
}

void ProxyLoop::OnChange() {
  backends_.store(pool().router().usable(), std::memory_order_relaxed);
  waiting_.store(node_.waiting(), std::memory_order_relaxed);
  watchers_.store(watches_.watchers(), std::memory_order_relaxed);
  subscriptions_.store(watches_.subscriptions(), std::memory_order_relaxed);
  fed_subscriptions_.store(watches_.nesting().fed(), std::memory_order_relaxed);
  watch_buffer_.store(watches_.buffer_bytes(), std::memory_order_relaxed);
  watches_.OnChange();
  edge_.leader().Update(pool().HasLeader(), pool().leader_seen_at());
  health_.Update();
  settings_.on_change(*this);
}

void ProxyLoop::AnnounceEnd(bool replaced) {
  draining_ = true;
  if (replaced) watches_.ClusterReplaced();
  health_.Update();
}

void ProxyLoop::Drain(Micros grace, std::function<void()> done) {
  if (server_ == nullptr) return done();
  server_->Drain(grace, std::move(done));
}

Proxy::Proxy(const ProxyOptions& options, process::Host& host)
    : options_(options),
      id_(host.RandomId()),
      boot_(host.clock().UnixMicros()),
      runtime_(host, {host.ThreadsFor(options.flags.threads), /*has_core=*/false,
                      options.flags.memory.client_bytes}),
      tracing_(options.flags, NodeRole::kProxy, id_, host, metrics_) {
  ProxyLoop::Settings settings;
  settings.host = &host;
  settings.memory = &runtime_.memory();
  io::Hello hello;
  hello.node_id = id_;
  hello.boot_nonce = host.RandomId();
  hello.role = NodeRole::kProxy;
  settings.transport = process::PeerTransport(options_.flags, hello);
  settings.upstreams = options_.upstreams;
  settings.zone = options_.flags.zone;
  settings.cluster = &cluster_;
  settings.term_floor = &term_floor_;
  settings.connections = options_.connections;
  settings.watch_progress_interval = options_.flags.watch_progress_interval;
  settings.election_timeout = options_.election_timeout;
  settings.http_access = options_.flags.http_access;
  settings.client_connection = options_.flags.client_connection;
  settings.watch_buffer_bytes =
      options_.watch_buffer_bytes / static_cast<std::size_t>(runtime_.io_count());
  settings.limits = options_.flags.limits;
  settings.auth = options_.flags.auth;
  settings.metrics = &metrics_;
  settings.tracer = tracing_.tracer();
  settings.on_change = [this](ProxyLoop& loop) { OnChange(loop); };
  settings.on_replaced = [this](std::uint64_t cluster_id) {
    runtime_.core().Post([this, cluster_id] { OnReplaced(cluster_id); });
  };
  for (const api::ListenUrl& listen : options_.flags.listen_client_urls) {
    settings.listener_defaults.push_back(listen.default_consistency);
  }
  for (int i = 0; i < runtime_.io_count(); ++i) {
    loops_.push_back(std::make_unique<ProxyLoop>(runtime_.io(i), settings));
  }
  status_page_ = std::make_unique<StatusPage>(*this, NodeId(id_));
  process::AddProcessMetrics(runtime_, options_.flags.memory, metrics_);
  process::AddBuildMetrics(NodeRole::kProxy, metrics_);
}

Proxy::~Proxy() = default;

Status Proxy::ListenForClients() {
  std::vector<std::pair<io::Loop*, rpc::Server*>> servers;
  for (auto& loop : loops_) servers.emplace_back(&loop->loop(), &loop->OpenServer());
  const std::size_t clients_max = runtime_.host().ClientsMax(/*has_store=*/false);
  process::AddConnectionMetrics(servers, clients_max, metrics_);
  acceptor_ = std::make_unique<rpc::Acceptor>(runtime_.core(), std::move(servers), clients_max);
  const process::CommonFlags& flags = options_.flags;
  COPPICE_ASSIGN_OR_RETURN(listening_,
                           process::Bind(*acceptor_, process::ClientBindings(flags), flags));
  for (const api::Url& bound : listening_) {
    COPPICE_LOG(kInfo, "listening for clients on {}", bound.ToString());
  }
  metrics_server_ = status_page_->MakeServer([this] { return RegistrarOptions().self; }, flags);
  metrics_acceptor_ = std::make_unique<rpc::Acceptor>(
      runtime_.core(),
      std::vector<std::pair<io::Loop*, rpc::Server*>>{{&runtime_.core(), metrics_server_.get()}},
      process::kMetricsClientsMax);
  COPPICE_ASSIGN_OR_RETURN(
      listening_metrics_,
      process::Bind(*metrics_acceptor_, process::MetricsBindings(flags), flags));
  return OkStatus();
}

Registrar::Options Proxy::RegistrarOptions() const {
  Registrar::Options options;
  options.self.id = NodeId(id_);
  options.self.name =
      options_.flags.name.empty() ? process::DefaultName(listening_.front()) : options_.flags.name;
  options.self.role = NodeRole::kProxy;
  options.self.zone = options_.flags.zone;
  options.self.boot = boot_;
  options.advertised = options_.flags.advertise_client_urls;
  options.listening = listening_;
  options.self.read_defaults =
      links::ReadDefaultsOf(options.advertised.empty() ? listening_ : options.advertised,
                            options_.flags.listen_client_urls);
  options.metrics = listening_metrics_;
  return options;
}

void Proxy::Start() {
  registrar_ = std::make_unique<Registrar>(loops_.front()->loop(), loops_.front()->pool(),
                                           RegistrarOptions());
  for (auto& loop : loops_) {
    loop->loop().Post([&proxy_loop = *loop] { proxy_loop.Start(); });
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

// Each loop finds out by itself.
void Proxy::OnReplaced(std::uint64_t cluster_id) {
  if (stopping_) return;
  COPPICE_LOG(kWarn,
              "cluster {:x} has replaced cluster {:x}: this proxy cancels its watches and follows "
              "the new cluster",
              cluster_id, loops_.front()->pool().cluster_id());
  end_ = End::kReplaced;
  Shutdown();
}

void Proxy::OnChange(ProxyLoop& loop) {
  if (&loop == loops_.front().get()) registrar_->OnChange();
  if (loop.BecameReady() && ++ready_loops_ == runtime_.io_count()) {
    COPPICE_LOG(kInfo, "ready to serve client requests");
    runtime_.host().SayReady();
  }
}

void Proxy::Shutdown() {
  if (std::exchange(stopping_, true)) return;
  const bool replaced = end_ == End::kReplaced;
  for (auto& loop : loops_) {
    loop->loop().Post([replaced, &proxy_loop = *loop] { proxy_loop.AnnounceEnd(replaced); });
  }
  // Clients of a cluster that is gone have nothing to wait for.
  const Micros delay = end_ == End::kReplaced ? 0 : options_.flags.shutdown_delay;
  if (delay == 0) return EndClients();
  runtime_.core().RunAt(runtime_.core().now() + delay, [this] { EndClients(); });
}

// The metrics port listens on, so that /readyz says to the end that this proxy stops.
void Proxy::EndClients() {
  if (acceptor_ != nullptr) acceptor_->Close();
  auto left = std::make_shared<std::atomic<int>>(runtime_.io_count());
  for (auto& loop : loops_) {
    loop->loop().Post([this, left, &proxy_loop = *loop] {
      proxy_loop.Drain(kDrainGrace, [this, left] {
        if (--*left == 0) runtime_.Stop();
      });
    });
  }
}

}  // namespace coppice::proxy
