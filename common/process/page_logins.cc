#include "common/process/page_logins.h"

#include <algorithm>
#include <boost/asio/ip/address.hpp>
#include <string>
#include <utility>

#include "common/process/listeners.h"

namespace coppice::process {
namespace {

bool ListensOnlyLocally(const Binding& binding) {
  const std::string& host = binding.url.host;
  if (host == "localhost" || !io::SocketPathOf(host).empty()) return true;
  boost::system::error_code error;
  const boost::asio::ip::address address = boost::asio::ip::make_address(host, error);
  return !error && address.is_loopback();
}

Status NoPageLogins(const std::string& why) {
  return MakeStatus(
      StatusCode::kPermissionDenied,
      "this address takes no logins: " + why + ", or start this node with --ui-allow-anonymous");
}

}  // namespace

std::vector<Status> CheckPageLogins(const CommonFlags& flags) {
  const std::vector<Binding> clients = ClientBindings(flags);
  // An https:// metrics URL has the client URLs' filter, and so asks for the same certificates.
  const bool needs_tls = std::any_of(clients.begin(), clients.end(),
                                     [](const Binding& client) { return client.url.tls; });
  const bool needs_local = std::all_of(clients.begin(), clients.end(), ListensOnlyLocally);
  std::vector<Status> checks;
  for (const Binding& metrics : MetricsBindings(flags)) {
    const bool plain = !metrics.url.tls || metrics.plain_too;
    if (plain && needs_tls) {
      checks.push_back(NoPageLogins(
          "clients use TLS; use an https:// URL with its own port in --listen-metrics-urls"));
    } else if (plain && flags.http_access.checks_hosts()) {
      // Metrics ports check no Host header, so only TLS keeps out DNS rebinding.
      checks.push_back(NoPageLogins(
          "--host-whitelist does not protect it; use an https:// URL in --listen-metrics-urls"));
    } else if (needs_local && !ListensOnlyLocally(metrics)) {
      checks.push_back(
          NoPageLogins("all client URLs are local; use a loopback URL in --listen-metrics-urls"));
    } else {
      checks.push_back(OkStatus());
    }
  }
  return checks;
}

}  // namespace coppice::process
