#include "common/process/listeners.h"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>

namespace coppice::process {
namespace {

void AddBinding(std::vector<Binding>& bindings, const api::Url& url, int listener) {
  const auto twin = std::find_if(bindings.begin(), bindings.end(), [&](const Binding& other) {
    return !other.plain_too && other.listener == listener && other.url.tls != url.tls &&
           other.url.SameSocket(url);
  });
  if (twin == bindings.end()) return bindings.push_back({url, listener});
  twin->url.tls = true;
  twin->plain_too = true;
}

}  // namespace

std::vector<Binding> ClientBindings(const CommonFlags& flags) {
  std::vector<Binding> bindings;
  const std::vector<api::ListenUrl>& urls = flags.listen_client_urls;
  for (const api::ListenUrl& listen : urls) {
    // The index only selects the default consistency, so URLs that agree on it can share a socket.
    const auto first = std::find_if(urls.begin(), urls.end(), [&](const api::ListenUrl& other) {
      return other.default_consistency == listen.default_consistency;
    });
    AddBinding(bindings, listen.url, static_cast<int>(first - urls.begin()));
  }
  for (const api::Url& url : flags.listen.client_http_urls) {
    AddBinding(bindings, url, rpc::kHttpOnlyListener);
  }
  return bindings;
}

std::vector<Binding> MetricsBindings(const CommonFlags& flags) {
  std::vector<Binding> bindings;
  for (const api::Url& url : flags.listen_metrics_urls) AddBinding(bindings, url, 0);
  for (std::size_t i = 0; i < bindings.size(); ++i) bindings[i].listener = static_cast<int>(i);
  return bindings;
}

std::string DefaultName(const api::Url& listening) {
  char host[256] = {};
  gethostname(host, sizeof host - 1);
  if (!io::SocketPathOf(listening.host).empty()) return fmt::format("{}:{}", host, listening.host);
  return fmt::format("{}:{}", host, listening.port);
}

StatusOr<std::vector<api::Url>> Bind(rpc::Acceptor& acceptor, const std::vector<Binding>& bindings,
                                     const CommonFlags& flags) {
  std::vector<api::Url> bound;
  for (const Binding& binding : bindings) {
    api::Url url = binding.url;
    rpc::Acceptor::Options options;
    options.listener = binding.listener;
    options.sockets = flags.listen.sockets;
    if (binding.plain_too) {
      options.filter_if_tls = flags.tls.FilterFor(url);
    } else {
      options.filter = flags.tls.FilterFor(url);
    }
    COPPICE_ASSIGN_OR_RETURN(url.port, acceptor.Listen(url.Address(), options));
    if (binding.listener == rpc::kHttpOnlyListener) continue;
    bound.push_back(url);
    if (binding.plain_too) bound.push_back({url.host, url.port, /*tls=*/false});
  }
  return bound;
}

}  // namespace coppice::process
