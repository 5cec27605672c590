#include "common/process/startup_probes.h"

#include <fmt/format.h>

#include <utility>

#include "common/api/http/http.h"
#include "common/base/log.h"
#include "common/base/thread.h"
#include "common/process/listeners.h"

namespace coppice::process {
namespace {

constexpr Micros kProbesAfter = 500 * kMillisecond;
constexpr std::size_t kProbeConnectionsMax = 128;
constexpr std::string_view kStartingText = "this node is starting; try again or use another one\n";

// ProbesOnly passes a connection that begins with GET or HEAD, and ends any other with 503.
class ProbesOnly final : public io::StreamFilter {
 public:
  explicit ProbesOnly(std::unique_ptr<io::StreamFilter> tls) : tls_(std::move(tls)) {}

  static io::MakeStreamFilter Over(const io::MakeStreamFilter& tls) {
    return [tls](const std::string& host) {
      return std::make_unique<ProbesOnly>(tls ? tls(host) : nullptr);
    };
  }

  State Receive(std::string_view wire, std::string& plain, std::string& answer) override {
    const std::size_t begin = plain.size();
    if (!tls_) plain.append(wire);
    const State state = tls_ ? tls_->Receive(wire, plain, answer) : State::kOpen;
    if (plain.size() == begin || std::exchange(checked_, true)) return state;
    if (plain[begin] == 'G' || plain[begin] == 'H') return state;
    plain.resize(begin);
    refused_ = true;
    if (state != State::kOpen) return State::kFailed;
    Send(fmt::format("HTTP/1.1 503 Service Unavailable\r\nConnection: close\r\n"
                     "Content-Type: text/plain\r\nContent-Length: {}\r\n\r\n{}",
                     kStartingText.size(), kStartingText),
         answer);
    return State::kFailed;
  }
  bool Send(std::string_view plain, std::string& wire) override {
    if (tls_) return tls_->Send(plain, wire);
    wire.append(plain);
    return true;
  }
  void End(std::string& wire) override {
    if (tls_) tls_->End(wire);
  }
  std::string failure() const override {
    return tls_ && !refused_ ? tls_->failure() : "sent a request while this node is starting";
  }
  std::size_t held_bytes() const override { return tls_ ? tls_->held_bytes() : 0; }
  std::string_view protocol() const override { return tls_ ? tls_->protocol() : ""; }
  std::string_view peer_name() const override { return tls_ ? tls_->peer_name() : ""; }

 private:
  const std::unique_ptr<io::StreamFilter> tls_;  // null: plain text
  bool checked_ = false;
  bool refused_ = false;
};

rpc::HttpHandler StartupPages(const std::string& why) {
  api::HttpSources sources;
  sources.health = [&why] {
    return api::HealthStatus{.has_leader = false, .no_quorum = "no leader", .not_serving = why};
  };
  return [pages = api::MakeHttpHandler(std::move(sources))](
             std::string_view path, std::string_view query) -> rpc::HttpResponse {
    // Scripts take an answer to /version or /metrics as the sign that a node is up.
    if (path == "/health" || path == "/proxy/health" || path.starts_with("/livez") ||
        path.starts_with("/readyz")) {
      return pages(path, query);
    }
    return {.status = 503, .content_type = "text/plain", .body = std::string(kStartingText)};
  };
}

// Client and metrics addresses each have one, so that clients cannot crowd out monitoring.
struct ProbeServer {
  ProbeServer(io::Loop& loop, const std::string& why)
      : server(loop, rpc::ServerOptions(), {}, StartupPages(why)),
        acceptor(loop, {{&loop, &server}}, kProbeConnectionsMax) {}

  Status Listen(const std::vector<Binding>& bindings, const ListenFlags& flags,
                const io::MakeStreamFilter& tls) {
    for (const Binding& binding : bindings) {
      rpc::Acceptor::Options options = AcceptorOptions(binding, flags);
      options.filter = ProbesOnly::Over(binding.url.tls && !binding.plain_too ? tls : nullptr);
      if (binding.plain_too) options.filter_if_tls = ProbesOnly::Over(tls);
      COPPICE_RETURN_IF_ERROR(acceptor.Listen(binding.url.Address(), options).status());
    }
    return OkStatus();
  }

  rpc::Server server;
  rpc::Acceptor acceptor;
};

}  // namespace

class StartupProbes::Impl {
 public:
  Impl(CommonFlags flags, std::string why)
      : flags_(std::move(flags)), why_(std::move(why)), thread_([this] { Run(); }) {}
  ~Impl() {
    loop_.Stop();
    thread_.Join();
  }

  void SetReason(std::string why) {
    loop_.Post([this, why = std::move(why)] { why_ = why; });
  }

 private:
  void Run() {
    ProbeServer metrics(loop_, why_);
    ProbeServer clients(loop_, why_);
    loop_.RunAt(loop_.Refresh() + kProbesAfter, [&] {
      const Status status = Listen(metrics, clients);
      if (!status.ok()) COPPICE_LOG(kWarn, "no /livez during the start: {}", MessageOf(status));
    });
    loop_.Run();
  }

  Status Listen(ProbeServer& metrics, ProbeServer& clients) const {
    io::MakeStreamFilter filter;
    if (flags_.tls.client_filter) {
      tls::Options options = flags_.tls.client;
      options.protocols = {"http/1.1"};  // curl and the kubelet would choose h2
      COPPICE_ASSIGN_OR_RETURN(filter, tls::MakeFilters(options));
    }
    COPPICE_RETURN_IF_ERROR(metrics.Listen(MetricsBindings(flags_), flags_.listen, filter));
    return clients.Listen(ClientBindings(flags_), flags_.listen, filter);
  }

  const CommonFlags flags_;
  std::string why_;  // the loop's
  io::Loop loop_{"probes"};
  Thread thread_;
};

StartupProbes::StartupProbes(const CommonFlags& flags, std::string why)
    : impl_(std::make_unique<Impl>(flags, std::move(why))) {}

StartupProbes::~StartupProbes() = default;

void StartupProbes::SetReason(std::string why) {
  impl_->SetReason(std::move(why));
}

void StartupProbes::Stop() {
  impl_.reset();
}

}  // namespace coppice::process
