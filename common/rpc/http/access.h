#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "common/base/status.h"

namespace coppice::rpc {

// HttpAccess decides which web pages may use the HTTP endpoints of a client port (--cors), and
// under which host names (--host-whitelist, against DNS rebinding), and whether those endpoints
// include the JSON gateway (--enable-grpc-gateway). By default it allows every host, but of the web
// pages only the node's own and those on the browser's machine.
// Thread: any, once it is set up.
class HttpAccess {
 public:
  // Both take a comma-separated list. An empty list is the default, and one with "*" allows all.
  Status SetOrigins(std::string_view list);
  Status SetHosts(std::string_view list);

  // Adds a host of the node's own URLs.
  void AddOwnName(std::string_view host);

  bool checks_origins() const { return !any_origin_; }
  bool checks_hosts() const { return !hosts_.empty(); }
  // `origin` is an Origin header. Case and the scheme's default port are ignored.
  bool AllowsOrigin(std::string_view origin, std::string_view host, bool encrypted) const;
  // Whether `origin` may equal `host` under a name that anyone may have pointed at this node: one
  // that is no IP address, not localhost, not the node's own and in neither list.
  bool MayBeRebound(std::string_view origin, std::string_view host) const;
  // `host` is a Host header. Case and the port are ignored.
  bool AllowsHost(std::string_view host) const;
  // Returns whether a request's cookies may authenticate it. A browser adds them whichever page
  // sends the request, so they count only without an origin, from a listed one, or from `host`.
  bool TrustsCookies(std::string_view origin, std::string_view host, bool encrypted) const;

  bool serves_gateway = true;
  // A metrics port sends no CORS headers and accepts every host, so only MayBeRebound applies.
  bool metrics_port = false;

 private:
  bool any_origin_ = false;
  std::vector<std::string> origins_;
  std::vector<std::string> hosts_;
  std::vector<std::string> own_names_;
};

}  // namespace coppice::rpc
