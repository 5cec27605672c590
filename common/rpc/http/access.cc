#include "common/rpc/http/access.h"

#include <arpa/inet.h>
#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/str_split.h"

namespace coppice::rpc {
namespace {

// Returns no entries for a list that allows all.
std::vector<std::string> AllowlistEntries(std::string_view list) {
  std::vector<std::string> entries = absl::StrSplit(ToAbsl(list), ',', absl::SkipWhitespace());
  for (std::string& entry : entries) {
    absl::StripAsciiWhitespace(&entry);
    if (entry == "*") return {};
  }
  return entries;
}

// etcd's flag requires a port, but browsers omit a default one (RFC 6454, section 6.2).
std::string CanonicalOrigin(std::string_view text) {
  std::string origin = absl::AsciiStrToLower(ToAbsl(text));
  if (origin.ends_with('/')) origin.pop_back();
  if ((origin.starts_with("http://") && origin.ends_with(":80")) ||
      (origin.starts_with("https://") && origin.ends_with(":443"))) {
    origin.erase(origin.rfind(':'));
  }
  return origin;
}

// Removes the port, and the brackets of an IPv6 address.
std::string CanonicalHost(std::string_view host) {
  if (const std::size_t end = host.find(']');
      host.starts_with('[') && end != std::string_view::npos) {
    host = host.substr(1, end - 1);
  } else if (host.find(':') == host.rfind(':')) {
    host = host.substr(0, host.find(':'));
  }
  return absl::AsciiStrToLower(ToAbsl(host));
}

bool IsLoopbackOrigin(std::string_view origin) {
  if (!origin.starts_with("http://") && !origin.starts_with("https://")) return false;
  const std::string host = CanonicalHost(origin.substr(origin.find("://") + 3));
  return host == "localhost" || host == "127.0.0.1" || host == "::1";
}

bool IsIpLiteral(const std::string& host) {
  in6_addr address{};
  return inet_pton(AF_INET, host.c_str(), &address) == 1 ||
         inet_pton(AF_INET6, host.c_str(), &address) == 1;
}

bool IsOwnOrigin(std::string_view origin, std::string_view host, bool encrypted) {
  const auto is_own = [&](std::string_view scheme) {
    return CanonicalOrigin(origin) == CanonicalOrigin(fmt::format("{}://{}", scheme, host));
  };
  // A load balancer may have terminated TLS.
  return is_own("https") || (!encrypted && is_own("http"));
}

}  // namespace

Status HttpAccess::SetOrigins(std::string_view list) {
  std::vector<std::string> origins;
  for (const std::string& entry : AllowlistEntries(list)) {
    const std::string& origin = origins.emplace_back(CanonicalOrigin(entry));
    const std::size_t scheme_size = origin.find("://");
    if (scheme_size == 0 || scheme_size == std::string::npos || origin.ends_with('/') ||
        origin.find_first_of("/?# ", scheme_size + 3) != std::string::npos) {
      return MakeStatus(StatusCode::kInvalidArgument,
                        fmt::format("\"{}\" is not an origin: give SCHEME://HOST[:PORT] without a "
                                    "path, or * for all",
                                    entry));
    }
  }
  any_origin_ = origins.empty() && list.find('*') != std::string_view::npos;
  origins_ = std::move(origins);
  return OkStatus();
}

Status HttpAccess::SetHosts(std::string_view list) {
  std::vector<std::string> hosts;
  for (const std::string& entry : AllowlistEntries(list)) {
    if (hosts.emplace_back(CanonicalHost(entry)).empty() ||
        entry.find("://") != std::string::npos) {
      return MakeStatus(StatusCode::kInvalidArgument,
                        fmt::format("\"{}\" is not a host: give a name or an IP address without a "
                                    "scheme, or * for all",
                                    entry));
    }
  }
  hosts_ = std::move(hosts);
  return OkStatus();
}

bool HttpAccess::AllowsOrigin(std::string_view origin, std::string_view host,
                              bool encrypted) const {
  if (origins_.empty()) {
    return any_origin_ || IsLoopbackOrigin(origin) || IsOwnOrigin(origin, host, encrypted);
  }
  return std::find(origins_.begin(), origins_.end(), CanonicalOrigin(origin)) != origins_.end();
}

void HttpAccess::AddOwnName(std::string_view host) {
  std::string name = CanonicalHost(host);
  if (!IsIpLiteral(name)) own_names_.push_back(std::move(name));
}

bool HttpAccess::MayBeRebound(std::string_view origin, std::string_view host) const {
  if (any_origin_ || origin.empty()) return false;
  if (checks_hosts() && !metrics_port) return false;  // AllowsHost decides
  // A page can hide its origin from its own server, by its referrer policy.
  if (origin != "null" && !IsOwnOrigin(origin, host, /*encrypted=*/false)) return false;
  // Without CORS headers, an https:// page can read only through a proxy that has its certificate.
  if (metrics_port && origin.starts_with("https://")) return false;
  const std::string name = CanonicalHost(host);
  // Nobody can register a name below localhost (RFC 6761, section 6.3).
  if (name == "localhost" || name.ends_with(".localhost")) return false;
  return !IsIpLiteral(name) && std::ranges::count(own_names_, name) == 0 &&
         std::ranges::count(hosts_, name) == 0 &&
         std::ranges::count(origins_, CanonicalOrigin(origin)) == 0;
}

bool HttpAccess::AllowsHost(std::string_view host) const {
  return !checks_hosts() ||
         std::find(hosts_.begin(), hosts_.end(), CanonicalHost(host)) != hosts_.end();
}

// DNS rebinding makes a page's origin equal the host, but then the cookies are the page's own.
bool HttpAccess::TrustsCookies(std::string_view origin, std::string_view host,
                               bool encrypted) const {
  if (origin.empty()) return true;
  return origins_.empty() ? IsOwnOrigin(origin, host, encrypted)
                          : AllowsOrigin(origin, host, encrypted);
}

}  // namespace coppice::rpc
