#include "client/ctl/discovery.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <cstdio>
#include <string>
#include <vector>

#include "client/ctl/text.h"
#include "common/io/net/srv.h"

namespace coppice::ctl {

bool IsInDomain(std::string_view host, std::string_view domain) {
  const auto normalized = [](std::string_view name) {
    if (name.ends_with('.')) name.remove_suffix(1);
    return "." + Upper(std::string(name));
  };
  return normalized(host).ends_with(normalized(domain));
}

Outcome DiscoverEndpoints(Options& options) {
  const std::string& domain = options.discovery_domain;
  if (domain.empty()) return {};
  const std::string suffix =
      options.discovery_service.empty() ? "" : "-" + options.discovery_service;
  std::vector<std::string> names;
  std::vector<std::string> endpoints;
  for (const bool tls : {true, false}) {
    names.push_back(fmt::format("_etcd-client{}{}._tcp.{}", tls ? "-ssl" : "", suffix, domain));
    const auto records = io::LookUpSrv(names.back());
    if (!records.ok()) {
      fmt::print(stderr, "Warning: {}\n", MessageOf(records.status()));
      continue;
    }
    for (const io::HostPort& record : *records) {
      const std::string endpoint =
          fmt::format("http{}://{}:{}", tls ? "s" : "", record.host, record.port);
      // The certificate is checked against the host, which a forged record could choose freely.
      if (options.insecure_discovery || (tls && IsInDomain(record.host, domain))) {
        endpoints.push_back(endpoint);
      } else {
        fmt::print(stderr, "Warning: ignoring {}, which is {}\n", endpoint,
                   tls ? "outside " + domain : "without TLS");
      }
    }
  }
  if (endpoints.empty()) {
    return Error(fmt::format("no usable SRV record at {}", fmt::join(names, " or ")));
  }
  options.endpoints = fmt::format("{}", fmt::join(endpoints, ","));
  return {};
}

}  // namespace coppice::ctl
