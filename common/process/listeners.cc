#include "common/process/listeners.h"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <utility>

#include "common/api/advertised_urls.h"
#include "common/rpc/connection_census.h"

namespace coppice::process {
namespace {

using LoopServers = std::vector<std::pair<io::Loop*, rpc::Server*>>;

// Monitoring has few connections, which clients cannot take away from it.
constexpr std::size_t kMetricsClientsMax = 32;

void AddBinding(std::vector<Binding>& bindings, const Binding& added) {
  const auto twin = std::find_if(bindings.begin(), bindings.end(), [&](const Binding& other) {
    return !other.plain_too && other.listener == added.listener && other.url.tls != added.url.tls &&
           other.proxy_protocol == added.proxy_protocol && other.url.SameSocket(added.url);
  });
  if (twin == bindings.end()) return bindings.push_back(added);
  twin->url.tls = true;
  twin->plain_too = true;
}

// Indexed by rpc::Call::listener(). Those that serve no gRPC come last.
std::vector<api::ListenUrl> ListenersOf(const CommonFlags& flags) {
  std::vector<api::ListenUrl> urls = flags.listen_client_urls;
  for (const auto* more : {&flags.listen.proxy_protocol_urls, &flags.listen.client_http_urls}) {
    urls.insert(urls.end(), more->begin(), more->end());
  }
  return urls;
}

std::string HostName() {
  char host[256] = {};
  gethostname(host, sizeof host - 1);
  return host;
}

rpc::HttpAccess AccessWithOwnNames(const CommonFlags& flags) {
  rpc::HttpAccess access = flags.http_access;
  access.AddOwnName(HostName());
  for (const api::ListenUrl& listen : ListenersOf(flags)) access.AddOwnName(listen.url.host);
  for (const api::Url& url : flags.advertise_client_urls) access.AddOwnName(url.host);
  for (const api::Url& url : flags.listen_metrics_urls) access.AddOwnName(url.host);
  return access;
}

// Each listener takes a descriptor, and a proxy may have one for each of a thousand namespaces.
std::size_t ClientsBesideListeners(Host& host, bool has_store, const CommonFlags& flags) {
  constexpr std::size_t kClientsLeast = 8;
  const std::size_t listeners = ClientBindings(flags).size() + MetricsBindings(flags).size();
  return std::max(host.ClientsMax(has_store), listeners + kClientsLeast) - listeners;
}

int FirstHttpOnly(const CommonFlags& flags) {
  return static_cast<int>(flags.listen_client_urls.size() +
                          flags.listen.proxy_protocol_urls.size());
}

StatusOr<std::vector<api::Url>> Bind(rpc::Acceptor& acceptor, const std::vector<Binding>& bindings,
                                     const CommonFlags& flags) {
  std::vector<api::Url> bound;
  for (const Binding& binding : bindings) {
    api::Url url = binding.url;
    rpc::Acceptor::Options options = AcceptorOptions(binding, flags.listen);
    if (binding.plain_too) {
      options.filter_if_tls = flags.tls.FilterFor(url);
    } else {
      options.filter = flags.tls.FilterFor(url);
    }
    COPPICE_ASSIGN_OR_RETURN(url.port, acceptor.Listen(url.Address(), options));
    if (binding.http_only || binding.proxy_protocol) continue;
    bound.push_back(url);
    if (binding.plain_too) bound.push_back({url.host, url.port, /*tls=*/false});
  }
  return bound;
}

}  // namespace

std::vector<Binding> ClientBindings(const CommonFlags& flags) {
  std::vector<Binding> bindings;
  const std::vector<api::ListenUrl> urls = ListenersOf(flags);
  const auto first_http = urls.begin() + FirstHttpOnly(flags);
  const auto first_proxied = urls.begin() + std::ssize(flags.listen_client_urls);
  for (auto listen = urls.begin(); listen != urls.end(); ++listen) {
    const bool http_only = listen >= first_http;
    // The tag only selects the options, so URLs that agree on them can share a socket.
    const auto first = std::find_if(
        http_only ? first_http : urls.begin(), listen, [&](const api::ListenUrl& other) {
          return other.default_consistency == listen->default_consistency;
        });
    AddBinding(bindings, {.url = listen->url,
                          .listener = static_cast<int>(first - urls.begin()),
                          .proxy_protocol = listen >= first_proxied && !http_only,
                          .http_only = http_only});
  }
  return bindings;
}

std::vector<Binding> MetricsBindings(const CommonFlags& flags) {
  std::vector<Binding> bindings;
  for (const api::Url& url : flags.listen_metrics_urls) AddBinding(bindings, {url});
  for (std::size_t i = 0; i < bindings.size(); ++i) {
    bindings[i].listener = static_cast<int>(i);
    bindings[i].skips_proxy_header = true;
  }
  return bindings;
}

rpc::Acceptor::Options AcceptorOptions(const Binding& binding, const ListenFlags& flags) {
  rpc::Acceptor::Options options{.listener = binding.listener, .sockets = flags.sockets};
  if (!binding.proxy_protocol && !binding.skips_proxy_header) return options;
  options.header_optional = binding.skips_proxy_header;
  options.trusts_balancer = [networks = flags.proxy_protocol_networks](const io::Origin& peer) {
    return std::any_of(networks.begin(), networks.end(), [&peer](const load::Network& network) {
      return network.Contains({peer.high, peer.low});
    });
  };
  return options;
}

std::string DefaultName(const api::Url& listening) {
  const std::string host = HostName();
  if (!io::SocketPathOf(listening.host).empty()) return fmt::format("{}:{}", host, listening.host);
  return fmt::format("{}:{}", host, listening.port);
}

api::Frontend::Options FrontendOptions(const CommonFlags& flags, Runtime& runtime) {
  api::Frontend::Options options;
  options.edge.limits = flags.limits;
  for (const api::ListenUrl& url : ListenersOf(flags)) {
    ListenerDefault& listener =
        options.edge.listener_defaults.emplace_back(url.default_consistency);
    if (!listener.has_namespace() && !listener.syncs_in_zone) continue;
    listener.own_zone = flags.zone;
    listener.own_urls =
        api::OwnUrlsOf(listener, flags.advertise_client_urls, flags.listen_client_urls, HostName());
  }
  options.load = flags.load;
  options.server.first_http_only_listener = FirstHttpOnly(flags);
  options.server.memory = &runtime.memory();
  options.server.http_access = AccessWithOwnNames(flags);
  options.server.connection = flags.client_connection;
  options.server.census = std::make_shared<rpc::ConnectionCensus>(
      ClientsBesideListeners(runtime.host(), /*has_store=*/true, flags));
  return options;
}

rpc::ServerOptions MetricsServerOptions(const CommonFlags& flags, Runtime& runtime,
                                        std::function<bool()> auth_enabled) {
  rpc::ServerOptions options;
  options.memory = &runtime.memory();
  options.urgent = true;
  options.http_access = AccessWithOwnNames(flags);
  options.http_access->metrics_port = true;
  options.auth_enabled = std::move(auth_enabled);
  return options;
}

tls::Monitor MonitorCertificates(const CommonFlags& flags, metrics::Registry& metrics) {
  const bool all_tls = std::ranges::all_of(
      ClientBindings(flags), [](const Binding& each) { return each.url.tls && !each.plain_too; });
  tls::Monitor monitor(all_tls ? flags.tls.client_filter : nullptr, metrics);
  monitor.Watch(flags.tls.client_filter, {"--cert-file", "", "--trusted-ca-file"});
  monitor.Watch(flags.tls.peer_filter,
                {"--peer-cert-file", "--peer-client-cert-file", "--peer-trusted-ca-file"});
  return monitor;
}

Status ClientListeners::ListenForClients(const std::vector<rpc::Server*>& servers, bool has_store,
                                         metrics::Registry& metrics, std::size_t fill) {
  limits_reloader_.Start(metrics);
  LoopServers loops;
  for (rpc::Server* server : servers) {
    loops.emplace_back(&runtime_.io(static_cast<int>(loops.size())), server);
    metrics.AddGauge("coppice_client_connections", "Connections of clients", "",
                     [server] { return static_cast<double>(server->connections()); });
  }
  const std::size_t clients_max = ClientsBesideListeners(runtime_.host(), has_store, flags_);
  metrics.AddGauge("coppice_client_connections_max",
                   "Connections that clients may have; the other descriptors are for files and for "
                   "other processes",
                   "", [clients_max] { return static_cast<double>(clients_max); });
  acceptor_ = std::make_unique<rpc::Acceptor>(runtime_.core(), std::move(loops), clients_max);
  acceptor_->FillLoops(fill);
  COPPICE_ASSIGN_OR_RETURN(client_urls_, Bind(*acceptor_, ClientBindings(flags_), flags_));
  return OkStatus();
}

Status ClientListeners::ListenForMetrics(std::unique_ptr<rpc::Server> server) {
  metrics_server_ = std::move(server);
  metrics_acceptor_ = std::make_unique<rpc::Acceptor>(
      runtime_.core(), LoopServers{{&runtime_.core(), metrics_server_.get()}}, kMetricsClientsMax);
  COPPICE_ASSIGN_OR_RETURN(metrics_urls_,
                           Bind(*metrics_acceptor_, MetricsBindings(flags_), flags_));
  return OkStatus();
}

void ClientListeners::Drain(Micros delay, const std::function<void(int loop, Done)>& drain_io,
                            const std::function<void(Done)>& drain_core) {
  if (delay != 0) {
    runtime_.core().RunAt(runtime_.core().now() + delay,
                          [this, drain_io, drain_core] { Drain(0, drain_io, drain_core); });
    return;
  }
  if (acceptor_ != nullptr) acceptor_->Close();
  const auto left = std::make_shared<std::atomic<int>>(runtime_.io_count() + (drain_core ? 1 : 0));
  const auto done = [this, left] {
    if (--*left == 0) runtime_.Stop();
  };
  if (drain_core) drain_core(done);
  for (int i = 0; i < runtime_.io_count(); ++i) {
    runtime_.io(i).Post([drain_io, i, done] { drain_io(i, done); });
  }
}

}  // namespace coppice::process
