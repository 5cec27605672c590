#pragma once

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "common/api/frontend.h"
#include "common/api/urls.h"
#include "common/base/status.h"
#include "common/process/flags/flags.h"
#include "common/process/flags/limits_file.h"
#include "common/process/runtime.h"
#include "common/rpc/server.h"
#include "common/tls/monitor.h"

// Turns the URLs of the --listen-* flags into sockets, in the same way on every tier.
namespace coppice::process {

// One socket. A flag that lists an address with and without TLS gets a single socket for both.
struct Binding {
  api::Url url;            // with TLS, if either URL has it
  int listener = 0;        // rpc::Call::listener() of its calls
  bool plain_too = false;  // clients choose whether to use TLS
  bool proxy_protocol = false;
  bool http_only = false;
  bool skips_proxy_header = false;  // which some balancers also send with their health checks
};

// Those of --listen-client-urls, --listen-proxy-protocol-urls and --listen-client-http-urls.
std::vector<Binding> ClientBindings(const CommonFlags& flags);
std::vector<Binding> MetricsBindings(const CommonFlags& flags);
// Returns the socket's options without its filters.
rpc::Acceptor::Options AcceptorOptions(const Binding& binding, const ListenFlags& flags);

// Returns what the flags say about every loop's frontend.
api::Frontend::Options FrontendOptions(const CommonFlags& flags, Runtime& runtime);

// Returns the options of a metrics port that serves the status page. `auth_enabled` is called on
// the server's loop.
rpc::ServerOptions MetricsServerOptions(const CommonFlags& flags, Runtime& runtime,
                                        std::function<bool()> auth_enabled);

// Returns a monitor that watches the client and peer certificates.
tls::Monitor MonitorCertificates(const CommonFlags& flags, metrics::Registry& metrics);

// ClientListeners owns a server's client and metrics ports, and drains the clients at shutdown.
// An error names the address that could not be bound. Thread: main's, then the core loop's.
class ClientListeners {
 public:
  using Done = std::function<void()>;

  ClientListeners(Runtime& runtime, const CommonFlags& flags) : runtime_(runtime), flags_(flags) {}

  // `servers`: one for each I/O loop. They outlive this. `fill`: see rpc::Acceptor::FillLoops.
  Status ListenForClients(const std::vector<rpc::Server*>& servers, bool has_store,
                          metrics::Registry& metrics, std::size_t fill = 1);
  Status ListenForMetrics(std::unique_ptr<rpc::Server> server);  // of the core loop
  // With the ports bound, and without the listeners that are never advertised (ListenFlags).
  const std::vector<api::Url>& client_urls() const { return client_urls_; }
  const std::vector<api::Url>& metrics_urls() const { return metrics_urls_; }

  // After `delay`, closes the client ports, calls `drain_core` if there is one, and `drain_io` on
  // each I/O loop. Stops the runtime when all are done. The metrics ports stay open, so that
  // /readyz reports the shutdown to the end.
  void Drain(Micros delay, const std::function<void(int loop, Done)>& drain_io,
             const std::function<void(Done)>& drain_core = nullptr);

 private:
  Runtime& runtime_;
  const CommonFlags& flags_;
  LimitsReloader limits_reloader_{flags_.load};
  std::vector<api::Url> client_urls_;
  std::vector<api::Url> metrics_urls_;
  std::unique_ptr<rpc::Acceptor> acceptor_;
  std::unique_ptr<rpc::Server> metrics_server_;
  std::unique_ptr<rpc::Acceptor> metrics_acceptor_;
};

// Returns the name of a learner or proxy without --name: the host's, and its first client port.
std::string DefaultName(const api::Url& listening);

}  // namespace coppice::process
