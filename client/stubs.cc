#include "client/stubs.h"

#include <grpcpp/security/tls_credentials_options.h>

#include <algorithm>
#include <chrono>
#include <string_view>
#include <utility>
#include <vector>

namespace coppice::client {
namespace {

constexpr int kReconnectMaxMs = 500;
constexpr Micros kReconnectPoll = 20 * kMillisecond;

// http://host:port and https://host:port -> host:port; unix://path and unixs://path -> unix:path
std::string Target(std::string_view endpoint) {
  const std::size_t scheme = endpoint.find("://");
  if (endpoint.starts_with("unix://") || endpoint.starts_with("unixs://")) {
    return "unix:" + std::string(endpoint.substr(scheme + 3));
  }
  if (scheme != std::string_view::npos) endpoint.remove_prefix(scheme + 3);
  while (endpoint.ends_with('/')) endpoint.remove_suffix(1);
  return std::string(endpoint);
}

std::shared_ptr<grpc::ChannelCredentials> TransportCredentials(const std::string& endpoint,
                                                               const Tls& tls) {
  const bool named = endpoint.find("://") != std::string::npos;
  const bool secure = endpoint.starts_with("https://") || endpoint.starts_with("unixs://");
  if (named ? !secure : !tls.always) {
    return grpc::InsecureChannelCredentials();
  }
  if (tls.check_servers) {
    return grpc::SslCredentials({tls.authorities, tls.key, tls.certificate});
  }
  namespace experimental = grpc::experimental;
  experimental::TlsChannelCredentialsOptions options;
  options.set_verify_server_certs(false);
  options.set_certificate_verifier(std::make_shared<experimental::NoOpCertificateVerifier>());
  if (!tls.certificate.empty()) {
    options.set_certificate_provider(std::make_shared<experimental::StaticDataCertificateProvider>(
        std::vector<experimental::IdentityKeyCertPair>{{tls.key, tls.certificate}}));
    options.watch_identity_key_cert_pairs();
  }
  return experimental::TlsCredentials(options);
}

std::shared_ptr<grpc::Channel> Connect(const std::string& endpoint, const Tls& tls) {
  grpc::ChannelArguments arguments;
  arguments.SetMaxReceiveMessageSize(-1);  // a range may be larger than gRPC's 4 MiB
  arguments.SetInt(GRPC_ARG_MAX_RECONNECT_BACKOFF_MS, kReconnectMaxMs);
  // What is sent again is the core's to decide.
  arguments.SetInt(GRPC_ARG_ENABLE_RETRIES, 0);
  // No proxy of the environment's: these are the cluster's own addresses, as etcdctl takes them.
  arguments.SetInt(GRPC_ARG_ENABLE_HTTP_PROXY, 0);
  return grpc::CreateCustomChannel(Target(endpoint), TransportCredentials(endpoint, tls),
                                   arguments);
}

}  // namespace

Stubs::Stubs(std::string address, const Tls& tls)
    : endpoint(std::move(address)),
      channel(Connect(endpoint, tls)),
      kv(etcdserverpb::KV::NewStub(channel)),
      watch(etcdserverpb::Watch::NewStub(channel)),
      lease(etcdserverpb::Lease::NewStub(channel)),
      lock(v3lockpb::Lock::NewStub(channel)),
      election(v3electionpb::Election::NewStub(channel)),
      cluster(etcdserverpb::Cluster::NewStub(channel)),
      maintenance(etcdserverpb::Maintenance::NewStub(channel)),
      admin(coppice::Admin::NewStub(channel)),
      auth(etcdserverpb::Auth::NewStub(channel)) {}

bool Stubs::Connected(Micros patience) const {
  const auto now = std::chrono::system_clock::now();
  const auto deadline = now + std::chrono::microseconds(patience);
  // gRPC does the I/O of a reconnect only while a thread waits on the channel, or every 5 s in
  // its backup poller.
  if (channel->GetState(true) == GRPC_CHANNEL_TRANSIENT_FAILURE) {
    const std::chrono::microseconds poll(std::min(patience, kReconnectPoll));
    channel->WaitForStateChange(GRPC_CHANNEL_TRANSIENT_FAILURE, now + poll);
  }
  while (true) {
    const grpc_connectivity_state state = channel->GetState(true);
    if (state == GRPC_CHANNEL_READY) return true;
    // Refused at once: no use in waiting for the next attempt.
    if (state == GRPC_CHANNEL_TRANSIENT_FAILURE || state == GRPC_CHANNEL_SHUTDOWN) return false;
    if (!channel->WaitForStateChange(state, deadline)) return false;
  }
}

}  // namespace coppice::client
